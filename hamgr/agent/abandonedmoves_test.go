package agent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestAbandonedMovesAreLookedForRegularly(t *testing.T) {
	for name, c := range map[string]struct {
		unreadable   bool
		lifetime     time.Duration
		wantWarnings int
	}{
		"no moves":              {lifetime: abandonedMovesInterval * 3 / 2},
		"unreadable records":    {unreadable: true, lifetime: abandonedMovesInterval * 3 / 2, wantWarnings: 2},
		"the daemon is stopped": {unreadable: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := readyAgent(t, &virt.Host{Images: virt.Images{Own: t.TempDir()}})
				log := captureLog(a)
				if c.unreadable {
					check.Must(t, os.WriteFile(filepath.Join(a.node.Libvirt.Images.Own, "moves"), nil, 0o600))
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.lifetime)
				defer cancel()

				a.removeAbandonedMoves(ctx)
				if got := strings.Count(log.String(), "level=WARN"); got != c.wantWarnings {
					t.Errorf("got the log %q, want %d warnings", log, c.wantWarnings)
				}
			})
		})
	}
}
