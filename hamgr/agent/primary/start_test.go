package primary

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

const testDomain = `<domain type="test"><name>g1</name><memory>65536</memory>
<uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><os><type arch="x86_64">hvm</type></os></domain>`

// hangStart blocks the calls to g1 until the test ends, as a QEMU that hangs during its start does. After the caller
// has begun to wait, it runs change on the domain.
func hangStart(t *testing.T, h *virt.Host, change func(*libvirt.Domain) error) {
	go func() {
		err := h.WithDomain(context.Background(), "g1", "hang", func(d *libvirt.Domain) error {
			<-time.After(time.Second)
			if err := change(d); err != nil {
				t.Error(err)
			}
			<-t.Context().Done()
			_ = d.Destroy() // It may be off.
			return d.Undefine()
		})
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	}()
	synctest.Wait()
	t.Cleanup(func() { <-time.After(time.Minute) }) // Calls that have timed out continue in the background.
}

func TestStartThatDoesNotReturn(t *testing.T) {
	off := func(*libvirt.Domain) error { return nil }
	paused := func(d *libvirt.Domain) error { return errors.Join(d.Create(), d.Suspend()) }
	for name, c := range map[string]struct {
		phase        core.Phase
		domain       func(*libvirt.Domain) error
		fails, gated bool
		hung         bool
	}{
		"no QEMU exists":      {phase: core.Protected, domain: off, fails: true},
		"QEMU hangs":          {phase: core.Protected, domain: paused, fails: true, gated: true, hung: true},
		"only the reply lags": {phase: core.Protected, domain: (*libvirt.Domain).Create, gated: true},
		"no failover waits":   {phase: core.Lost, domain: paused, gated: true},
	} {
		t.Run(name, func(t *testing.T) {
			h, err := virt.Open(t.Context(), "test:///default")
			check.Must(t, err)
			defer h.Close()
			h.Images.Own = t.TempDir()
			check.Must(t, h.Define(t.Context(), testDomain))

			synctest.Test(t, func(t *testing.T) {
				var p core.Protection
				p.Domain, p.Mode, p.Primary, p.Generation, p.Phase = "g1", core.ModeRestart, "h1", 1, c.phase
				m := newJob(t, &fakeCluster{}, p).machine
				m.node.Libvirt = h
				hangStart(t, h, c.domain)

				if err := m.Start(p); (err != nil) != c.fails {
					t.Errorf("got the error %v, want a failure: %t", err, c.fails)
				}
				if gated := m.network.gate != nil; gated != c.gated {
					t.Errorf("got a gate: %t, want %t", gated, c.gated)
				}
				// The report is made again for as long as the managers are unreachable.
				if got := m.State(false); (got == protocol.Hung) != c.hung {
					t.Errorf("got the state %v, want a hung guest: %t", got, c.hung)
				}
				next := p
				next.Generation++
				m.orders.setOrder(core.State{}, &next)
				if m.State(false) == protocol.Hung {
					t.Error("a paused guest still counts as hung in the next generation")
				}
			})
		})
	}
}
