package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// redefineGuest defines g1 without disks, in libvirt's test driver.
func redefineGuest(t *testing.T, h *virt.Host, kind string) {
	check.Must(t, h.Define(t.Context(), `<domain type="`+kind+`"><name>g1</name>`+
		`<uuid>15115115-1151-4151-8151-151151151151</uuid><memory>65536</memory><os><type>hvm</type></os></domain>`))
}

// sessionOfDefinedGuest returns a session that has not looked at its guest yet.
func sessionOfDefinedGuest(t *testing.T, kind string) *fixture {
	f := newFixture(t, core.Buffer)
	h := f.useTestDriver(t)
	redefineGuest(t, h, kind)
	t.Cleanup(func() { check.Must(t, h.WithDomain(context.Background(), "g1", "remove", (*libvirt.Domain).Undefine)) })
	return f
}

func TestUnsuitableGuestTakesNoTurn(t *testing.T) {
	f := sessionOfDefinedGuest(t, "test")
	if _, err := f.prepareGuest(); !strings.Contains(fmt.Sprint(err), "its domain type is test") || f.link.hasTurn {
		t.Errorf("got %v and a turn: %t, want an early refusal", err, f.link.hasTurn)
	}
	f.link.policy.Domain = "none"
	if err := f.inspectGuest(); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v, want %v", err, virt.ErrNoDomain)
	}
}

func TestGuestThatChangesWhileItWaitsIsRefused(t *testing.T) {
	h := sessionOfDefinedGuest(t, "kvm").link.node.Libvirt
	synctest.Test(t, func(t *testing.T) {
		f, turns, result := newFixture(t, core.Buffer), make(chan struct{}, 1), make(chan error)
		f.link.node.Libvirt, f.link.node.Copies = h, turns
		check.Send(t, turns, struct{}{}, "another guest's turn")
		go func() {
			_, err := f.prepareGuest()
			result <- err
		}()
		synctest.Wait()
		redefineGuest(t, h, "test")
		check.Receive(t, turns, "the end of that turn")
		if err := check.Receive(t, result, "a result"); !strings.Contains(fmt.Sprint(err), "its domain type is test") {
			t.Errorf("got %v, want a refusal of the new definition", err)
		}
	})
}

func TestMeterIsWokenOnlyWhenMuchDataMayFollow(t *testing.T) {
	for commitTime, want := range map[time.Duration]int{meterInterval / 2: 0, 2 * meterInterval: 1} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, core.Buffer)
			f.serve(gigabit, commitTime)
			check.Must(t, f.epoch())
			time.Sleep(meterInterval)
			if got := len(f.link.meter.wakeUp); got != want {
				t.Errorf("got %d wake-ups for a commit of %v, want %d", got, commitTime, want)
			}
		})
	}

	f := newFixture(t, core.ModeRestart)
	if check.Must(t, f.Ready(f.link.policy)); len(f.link.meter.wakeUp) == 0 {
		t.Error("got no wake-up for the copy of the disks")
	}
}

func TestEarlierReportDoesNotHideAFailedOne(t *testing.T) {
	n, cluster := hostOfOneGuest(t)
	cluster.Edit("g1", func(p *core.Protection) { p.DisksSince = p.Generation })
	cluster.Fail(core.ErrWrongPhase)
	err := keepEarlierCopies(t.Context(), n, cluster.Guest("g1"), apiv1.GuestDisks{Replaced: true})
	if !errors.Is(err, core.ErrWrongPhase) {
		t.Errorf("got %v, want the managers' refusal", err)
	}
}
