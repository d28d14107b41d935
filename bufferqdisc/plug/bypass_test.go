package plug

import (
	"math"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/unbuffered"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// selection has the layout of bufferqdisc.bypassMemory.
type selection struct {
	deadline, _ uint64
	ports       [unbuffered.MaxRanges]uint32
}

// The filters need no sch_plug, so they are tested on every kernel.
func TestBypassFiltersTheTapAndItsNotice(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	file := host.Tap("g0", "br0")
	h, err := rtnl.Open()
	check.Must(t, err)
	defer h.Close()
	tap, err := hook.Find(h, "g0")
	check.Must(t, err)
	notice, err := newNotice(tap.Index)
	check.Must(t, err)
	p := &Port{tap: tap, notice: notice}
	defer p.close()
	memory, err := bpf.NewMemory[selection]("bypass")
	check.Must(t, err)
	defer memory.Close()
	memory.Get().deadline, memory.Get().ports[0] = math.MaxUint64, 1000<<16|1000

	check.Must(t, p.attachBypass()) // There is nothing to attach yet.
	check.Must(t, p.AddBypass(memory.Shared()))
	if attached, err := tap.Has(hook.Buffer); err != nil || !attached {
		t.Errorf("got no filter on the tap (%v), want one", err)
	}
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	for want, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		_, err := unix.Write(file, bridge.IPFrame(mac, mac, false, protocol, nil, 0, false))
		if got := p.Packets(); err != nil || got != uint64(want) {
			t.Errorf("protocol %d: got %d noticed packets (%v), want %d", protocol, got, err, want)
		}
	}

	first := p.bypass
	check.Must(t, p.AddBypass(memory.Shared()))
	if p.close(); first.FD() >= 0 || p.bypass.FD() >= 0 {
		t.Errorf("got the programs %v and %v, want both closed", first, p.bypass)
	}
	if p.AddBypass(memory.Shared()) == nil {
		t.Error("got no error without a packet socket, want one")
	}
}
