package member

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestAwaitVotes checks that only the third node waits for the votes to take effect, and only for a limited time.
func TestAwaitVotes(t *testing.T) {
	for name, c := range map[string]struct {
		nodes         int
		voted, waited time.Duration
	}{
		"second node":    {2, time.Hour, 0},
		"third node":     {3, time.Second, time.Second},
		"votes at once":  {3, 0, 0},
		"votes too late": {3, time.Hour, voteTimeout},
		"fourth node":    {4, time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				now := func() apiv1.Status {
					s := apiv1.Status{Nodes: make([]apiv1.NodeStatus, c.nodes)}
					if time.Since(start) < c.voted {
						s.Limits = make([]core.Limit, 1)
					}
					return s
				}
				awaitVotes(t.Context(), now(), func(context.Context) (apiv1.Status, error) { return now(), nil })
				if waited := time.Since(start); waited != c.waited {
					t.Errorf("got a wait of %v, want %v", waited, c.waited)
				}
			})
		})
	}
}
