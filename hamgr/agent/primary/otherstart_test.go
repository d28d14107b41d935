package primary

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestAnotherStartIsAwaitedOnlyWhileTheGuestIsPaused(t *testing.T) {
	for name, test := range map[string]struct {
		domain string
		change func(*libvirt.Domain) error
		waits  bool
	}{
		"starting":  {"g1", staysPaused, true},
		"running":   {"g1", (*libvirt.Domain).Create, false},
		"undefined": {"g2", staysPaused, false},
	} {
		t.Run(name, func(t *testing.T) {
			slowStart(t, guestIn(core.ModeRestart, core.Lost), test.change, func(t *testing.T, m *machine) {
				time.Sleep(time.Minute)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				m.domain = test.domain
				if m.awaitOtherStart(ctx); (ctx.Err() != nil) != test.waits {
					t.Errorf("got %v, want a wait until the deadline = %t", ctx.Err(), test.waits)
				}
			})
		})
	}
}

func TestStoppingDaemonDoesNotAbandonAStart(t *testing.T) {
	p := guestIn(core.ModeRestart, core.Lost)
	slowStart(t, p, staysOff, func(t *testing.T, m *machine) {
		ctx, cancel := context.WithTimeout(m.lifetime, time.Second)
		defer cancel()
		m.lifetime = ctx
		m.abandonStart = func(string) { t.Error("got an abandoned start, want it left to the next daemon") }
		if err := m.Start(p); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
		}
	})
}

func TestOnlyRestartModeWaitsForAnotherStart(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own = t.TempDir()
	check.Must(t, h.Define(t.Context(), testDomain))
	check.Must(t, h.WithDomain(t.Context(), "g1", "start", staysPaused))

	for mode, want := range map[core.Mode]bool{core.ModeRestart: true, core.Buffer: false} {
		synctest.Test(t, func(t *testing.T) {
			p, abandoned := guestIn(mode, core.Lost), false
			m := newJob(t, &fakeCluster{}, p).machine
			m.node.Libvirt, m.abandonStart = h, func(string) { abandoned = true }
			began := time.Now()
			err := m.Start(p)
			waited := time.Since(began) >= virt.StartTimeout
			if !errors.Is(err, virt.ErrBusy) || waited != want || abandoned != want {
				t.Errorf("%v: got %v, waited = %t and abandoned = %t, want %t", mode, err, waited, abandoned, want)
			}
		})
	}
	check.Must(t, h.WithDomain(t.Context(), "g1", "remove", func(d *libvirt.Domain) error {
		return errors.Join(d.Destroy(), d.Undefine())
	}))
}
