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

// watchedPort calls a function before it stops.
type watchedPort struct {
	port
	onStop func()
}

func (p watchedPort) Stop() {
	p.onStop()
	p.port.Stop()
}

// Cutting the ports may have to wait for a lock or for the kernel.
func TestAbandonClosesTheBypassFirst(t *testing.T) {
	eachHeld(t, 1, 0, func(t *testing.T, _ *lab, b Buffer) {
		bypass, closed := openBypass(t, b), false
		bypass.buffer.ports[0] = watchedPort{bypass.buffer.ports[0], func() {
			m := bypass.shared.Get()
			closed = m == nil || m.deadline.Load() == 0
		}}
		if err := b.Abandon(); err != nil || !closed {
			t.Errorf("got %v and closed = %t when the port stopped, want a closed bypass", err, closed)
		}
	})
}
