package serve

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

func TestHoldsLastCopy(t *testing.T) {
	running := []apiv1.HostGuest{{UUID: "u", Running: true}}
	for name, c := range map[string]struct {
		here   string
		mode   core.Mode
		phase  core.Phase
		guests []apiv1.HostGuest // nil if the primary does not respond
		want   bool
	}{
		"the guest runs": {"h2", core.Buffer, core.Protected, running, false},
		"its QEMU has died": {"h2", core.Buffer, core.Protected,
			[]apiv1.HostGuest{{UUID: "u"}, {Running: true}}, true},
		"its host hangs":            {"h2", core.Buffer, core.Protected, nil, true},
		"it is being restored here": {"h1", core.Buffer, core.Recovering, running, true},
		"it is restored elsewhere":  {"h3", core.Buffer, core.Recovering, nil, false},
		"the sync may have ended":   {"h2", core.Buffer, core.Syncing, nil, true},
		"the replica has no memory": {"h2", core.ModeRestart, core.Protected, nil, false},
		"the replica is elsewhere":  {"h3", core.Buffer, core.Protected, nil, false},
	} {
		var p core.Protection
		p.UUID, p.Primary, p.Backup, p.Mode, p.Phase = "u", "h1", "h2", c.mode, c.phase
		primary := hosts.Host{Guests: func(ctx context.Context) ([]apiv1.HostGuest, error) {
			if c.guests == nil {
				return nil, wait.Sleep(ctx, time.Hour)
			}
			return c.guests, nil
		}}
		synctest.Test(t, func(t *testing.T) {
			s := core.State{Protections: map[string]core.Protection{"g1": p}}
			if got := holdsLastCopy(c.here, s, func(core.Node) hosts.Host { return primary }); got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}
