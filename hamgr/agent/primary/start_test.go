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

// slowStart runs test with a machine whose start of g1 does not return, and leaves the domain as change makes it.
func slowStart(t *testing.T, p core.Protection, change func(*libvirt.Domain) error, test func(*testing.T, *machine)) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own = t.TempDir()
	check.Must(t, h.Define(t.Context(), testDomain))
	check.Must(t, h.WithDomain(t.Context(), "g1", "shut down", func(d *libvirt.Domain) error {
		return errors.Join(d.Create(), d.Shutdown())
	}))

	synctest.Test(t, func(t *testing.T) {
		m := newJob(t, &fakeCluster{Current: core.State{Protections: map[string]core.Protection{"g1": p}}}, p).machine
		m.node.Libvirt = h
		m.node.Lease = func(core.State) time.Time { return time.Now().Add(time.Hour) }
		hangStart(t, h, change)
		test(t, m)
	})
}

func guestIn(mode core.Mode, phase core.Phase) (p core.Protection) {
	p.Domain, p.Mode, p.Primary, p.Backup, p.Generation, p.Phase = "g1", mode, "h1", "h2", 1, phase
	return p
}

func staysOff(*libvirt.Domain) error { return nil }

func TestStartThatDoesNotReturn(t *testing.T) {
	protected, notStarting := guestIn(core.ModeRestart, core.Protected), errors.New("the domain is not starting")
	for name, c := range map[string]struct {
		guest  core.Protection
		domain func(*libvirt.Domain) error
		abort  error
		want   error
	}{
		"QEMU hangs":           {protected, staysOff, nil, errHungStart},
		"no QEMU exists":       {protected, staysOff, notStarting, context.DeadlineExceeded},
		"only the reply lags":  {protected, (*libvirt.Domain).Create, notStarting, nil},
		"no replica exists":    {guestIn(core.ModeRestart, core.Lost), staysOff, nil, context.DeadlineExceeded},
		"the mode never boots": {guestIn(core.Buffer, core.Protected), staysOff, nil, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			slowStart(t, c.guest, c.domain, func(t *testing.T, m *machine) {
				m.abortStart = func(ctx context.Context, _ string) error { return errors.Join(ctx.Err(), c.abort) }
				if err := m.Start(c.guest); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}

func TestStartAfterAFailedReboot(t *testing.T) {
	notStarting := errors.New("the domain is not starting")
	for name, c := range map[string]struct {
		domain func(*libvirt.Domain) error
		abort  error
		want   protocol.Guest
	}{
		"hangs":    {staysOff, nil, protocol.Hung},
		"fails":    {staysOff, notStarting, protocol.Ended},
		"succeeds": {(*libvirt.Domain).Create, notStarting, protocol.Running},
	} {
		t.Run(name, func(t *testing.T) {
			slowStart(t, guestIn(core.ModeRestart, core.Protected), c.domain, func(t *testing.T, m *machine) {
				m.abortStart = func(context.Context, string) error { return c.abort }
				m.events.Record(virt.Event{Kind: virt.EventReset})
				m.events.Record(virt.Event{Kind: virt.EventShutDown, End: virt.EndByRequest})
				if got := m.State(false); got != c.want {
					t.Errorf("got the state %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestStartIsAbortedOnlyAfterItsLimit(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *machine, *core.Protection){
		"it fails immediately": func(_ *testing.T, _ *machine, p *core.Protection) { p.Domain = "undefined" },
		"the daemon stops": func(t *testing.T, m *machine, _ *core.Protection) {
			ctx, cancel := context.WithTimeout(m.lifetime, 10*time.Second)
			t.Cleanup(cancel)
			m.lifetime = ctx
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := guestIn(core.ModeRestart, core.Protected)
			slowStart(t, p, staysOff, func(t *testing.T, m *machine) {
				m.abortStart = func(context.Context, string) error { return nil }
				prepare(t, m, &p)
				if err := m.Start(p); err == nil || errors.Is(err, errHungStart) {
					t.Errorf("got %v, want an ordinary failure", err)
				}
			})
		})
	}
}

func TestAbortedStartWaitsForLibvirt(t *testing.T) {
	p := guestIn(core.ModeRestart, core.Protected)
	slowStart(t, p, (*libvirt.Domain).Create, func(t *testing.T, m *machine) {
		m.abortStart = func(ctx context.Context, name string) error {
			time.AfterFunc(time.Second, func() { _ = m.node.Libvirt.Destroy(ctx, name) }) // Inspect shows the result.
			return nil
		}
		if err := m.Start(p); !errors.Is(err, errHungStart) {
			t.Errorf("got %v, want %v", err, errHungStart)
		}
		if info, err := m.node.Libvirt.Inspect(t.Context(), "g1"); !info.IsOff() {
			t.Errorf("got the state %q and the error %v, want a domain that is off", info.State, err)
		}
	})
}

func TestNoStartAfterAFailedRebootWithoutPermission(t *testing.T) {
	for name, withdraw := range map[string]func(*machine){
		"no lease": func(m *machine) { m.node.Lease = nil },
		"no order": func(m *machine) { m.orders.endOrder(core.State{}, core.Ended{}, false) },
	} {
		t.Run(name, func(t *testing.T) {
			slowStart(t, guestIn(core.ModeRestart, core.Protected), staysOff, func(t *testing.T, m *machine) {
				withdraw(m)
				m.events.Record(virt.Event{Kind: virt.EventReset})
				m.events.Record(virt.Event{Kind: virt.EventShutDown, End: virt.EndByRequest})
				if got := m.State(false); got != protocol.Ended || m.Started() != 0 {
					t.Errorf("got the state %v and a start in generation %d, want no start", got, m.Started())
				}
			})
		})
	}
}
