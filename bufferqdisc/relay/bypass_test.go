package relay

import (
	"math"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/unbuffered"
	"github.com/hamgr/hamgr/test/bridge"
)

// selection has the layout of bufferqdisc.bypassMemory.
type selection struct {
	deadline, _ uint64
	ports       [unbuffered.MaxRanges]uint32
}

func TestBypassIsAddedToAnOpenOrHoldingPort(t *testing.T) {
	for name, holds := range map[string]bool{"open": false, "holding": true} {
		t.Run(name, func(t *testing.T) {
			n, p := newNetwork(t)
			memory, err := bpf.NewMemory[selection]("bypass")
			must(t, err)
			defer memory.Close()
			memory.Get().deadline, memory.Get().ports[0] = math.MaxUint64, 1000<<16|1000
			if holds {
				must(t, p.Hold())
			}

			replaced := p.program.Hold
			must(t, p.AddBypass(memory.Shared()))
			if got, err := p.tap.Has(hook.Buffer); err != nil || got != holds || replaced.FD() >= 0 {
				t.Fatalf("got holding = %t (%v) and the old program %v, want %t and a closed one", got, err, replaced, holds)
			}
			if !holds {
				must(t, p.Hold())
			}
			mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
			for want, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
				_, err := unix.Write(n.tap, bridge.IPFrame(mac, mac, false, protocol, nil, 0, false))
				if got := p.Packets(); err != nil || got != uint64(want) {
					t.Errorf("protocol %d: got %d held packets (%v), want %d", protocol, got, err, want)
				}
			}
		})
	}
}
