package bufferqdisc

import (
	"errors"
	"testing"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// reluctantPort refuses the first attempt to add a bypass.
type reluctantPort struct {
	port
	attempts int
}

func (p *reluctantPort) AddBypass(shared map[string]*ebpf.Map) error {
	if p.attempts++; p.attempts == 1 {
		return unix.ENOMEM
	}
	return p.port.AddBypass(shared)
}

func TestBypassIsInstalledOnceAndRetriedAfterAnError(t *testing.T) {
	eachHeld(t, 1, 0, func(t *testing.T, l *lab, b Buffer) {
		bypass := BypassOf(b)
		p := &reluctantPort{port: bypass.buffer.ports[0]}
		bypass.buffer.ports[0] = p
		if err := bypass.Select(realTime); !errors.Is(err, unix.ENOMEM) {
			t.Fatalf("got %v, want the port's error", err)
		}
		memory := bypass.shared
		must(t, openBypass(t, b).Select(realTime))
		l.wantPassed(b, "after the second attempt", l.voice(), true)
		must(t, b.Teardown())
		if freed := memory.Get() == nil; p.attempts != 2 || !freed {
			t.Errorf("got %d attempts and freed memory = %t, want 2 and true", p.attempts, freed)
		}
	})
}
