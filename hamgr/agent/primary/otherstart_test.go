package primary

import (
	"context"
	"errors"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/core"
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
