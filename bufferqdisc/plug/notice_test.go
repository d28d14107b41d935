package plug

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// The counter needs no sch_plug, so it is tested on every kernel.
func TestPacketsAreCountedBeyondTheSocketBuffer(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	tap := host.Tap("g0", "br0")
	notice, err := newNotice(bridge.ByName(t, "g0").Attrs().Index)
	check.Must(t, err)
	defer unix.Close(notice)
	p, mac := &Port{notice: notice}, net.HardwareAddr{2, 0, 0, 0, 0, 1}
	for seq := range uint32(100) {
		_, err := unix.Write(tap, bridge.Frame(mac, mac, 0x88b6, seq, 60))
		check.Must(t, err)
		check.Until(t, "the packet is counted once", func() bool { return p.Packets() == uint64(seq)+1 })
	}
}
