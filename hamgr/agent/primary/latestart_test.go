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

// staysPaused leaves the domain as libvirt shows a QEMU that hangs during its start. The test driver cannot give the
// reason "starting up".
func staysPaused(d *libvirt.Domain) error { return errors.Join(d.Create(), d.Suspend()) }

// The new QEMU waits for a hung disk, so the kill has no effect. If the first proposal of the failover gets no answer,
// Primary.report asks for the guest's state again.
func TestUnkillableStartIsNotARunningGuest(t *testing.T) {
	for name, dies := range map[string]bool{"it survives the kill": false, "control: it dies": true} {
		t.Run(name, func(t *testing.T) {
			p := guestIn(core.ModeRestart, core.Protected)
			slowStart(t, p, staysPaused, func(t *testing.T, m *machine) {
				m.abortStart = func(ctx context.Context, name string) error {
					if dies {
						return m.node.Libvirt.Destroy(ctx, name)
					}
					return nil
				}
				if err := m.Start(p); !errors.Is(err, errHungStart) {
					t.Fatalf("got %v, want %v", err, errHungStart)
				}
				if c := protocol.AfterSession(p, m.State(false), ""); c.Kind == core.GoSolo {
					t.Error("got the replica given up for a QEMU that has never run the guest")
				}
			})
		})
	}
}

// A delay before the start stands in for a slow libvirt. After the error, the host promises that the guest sends
// nothing, and fails over.
func TestFailedStartLeavesNoRunningGuest(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	for name, takes := range map[string]time.Duration{"late": 2 * restartTimeout, "control: in time": time.Second} {
		t.Run(name, func(t *testing.T) {
			check.Must(t, h.Define(t.Context(), testDomain))
			var startErr error
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), restartTimeout)
				defer cancel()
				startErr = h.StartDomain(ctx, "g1", 0, func(*libvirt.Domain) error { time.Sleep(takes); return nil })
				time.Sleep(time.Hour)
			})
			check.Must(t, h.WithDomain(t.Context(), "g1", "remove", func(d *libvirt.Domain) error {
				if ran := d.Destroy() == nil; ran && startErr != nil {
					t.Errorf("got a running guest after the error %q", startErr)
				}
				return d.Undefine()
			}))
		})
	}
}

func TestHungStartIsNoSuccess(t *testing.T) {
	wasOff := guestIn(core.ModeRestart, core.Recovering)
	wasOff.ColdStart, wasOff.Starting = true, true
	for name, p := range map[string]core.Protection{
		"libvirt has no QEMU yet": guestIn(core.ModeRestart, core.Protected),
		"no replica exists":       guestIn(core.ModeRestart, core.Lost),
		"the guest was off":       wasOff,
	} {
		t.Run(name, func(t *testing.T) {
			slowStart(t, p, staysPaused, func(t *testing.T, m *machine) {
				abandoned := false
				m.abandonStart = func(string) { abandoned = true }
				m.abortStart = func(context.Context, string) error { return errors.New("the domain has no QEMU") }
				if err := m.Start(p); err == nil || abandoned == p.Starting {
					t.Errorf("got %v and abandoned = %t, want an error and %t", err, abandoned, !p.Starting)
				}

				// Once the guest has run, a pause is no longer a sign of a hung start.
				for _, change := range []func(*libvirt.Domain) error{(*libvirt.Domain).Resume, (*libvirt.Domain).Suspend} {
					check.Must(t, m.node.Libvirt.WithConnectionUnbounded(func(c *libvirt.Connect) error {
						return virt.WithNamedDomain(c, "g1", change)
					}))
					if got := m.State(false); got != protocol.Running {
						t.Errorf("got the state %v, want a running guest", got)
					}
				}
			})
		})
	}
}
