package command

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestOnlyACurrentStatusProvesThatTheDaemonIsTooOld(t *testing.T) {
	for name, c := range map[string]struct {
		leader   string
		stale    *apiv1.Stale
		warnings int
	}{"current": {"h1", nil, 1}, "no leader": {"", nil, 0}, "stale": {"h1", &apiv1.Stale{}, 0}} {
		n, s := newNode(t), commandtest.ThreeHosts(core.Protected, "h1", "h2")
		s.Nodes[2].RunID, s.Leader, s.Stale = "x/12", c.leader, c.stale
		n.Answers["GET /v1/status"] = []any{s}
		var errOut strings.Builder
		a := &App{ErrOut: &errOut}
		for range 2 {
			_, err := a.statusFrom(t.Context(), client.NewClient(n.URL, nil))
			check.Must(t, err)
		}
		if got := strings.Count(errOut.String(), "too old"); got != c.warnings {
			t.Errorf("%s: got %q, want %d warnings", name, &errOut, c.warnings)
		}
	}
}
