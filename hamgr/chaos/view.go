package chaos

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// view is a snapshot of the cluster.
type view struct {
	apiv1.Status
	deaths map[string][]core.GuestDeath // by host: what its failure would do to each guest
	hosts  map[string]apiv1.Chaos       // each host's guests and its active fault
	errs   map[string]error             // why the other hosts could not be queried
}

// snapshotTimeout bounds all requests of takeSnapshot together.
const snapshotTimeout = 10 * time.Second

// takeSnapshot queries the cluster. A host that cannot be queried is recorded in the view. That is an error only if the
// host denies access, or another campaign has claimed it.
func takeSnapshot(ctx context.Context, c Cluster) (v view, err error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	v.deaths = map[string][]core.GuestDeath{}
	if v.Status, err = c.Status(ctx); err != nil {
		return v, err
	}
	deaths, err := c.IfDead(ctx)
	if err != nil {
		return v, err
	}
	for _, d := range deaths {
		v.deaths[d.Node] = d.Guests
	}
	v.hosts, v.errs = wait.All(nodeNames(v.Status), func(node string) (apiv1.Chaos, error) { return c.Host(ctx, node) })
	for _, err := range v.errs {
		if code := apiv1.AsError(err).Code; code == apiv1.CodeForbidden || code == apiv1.CodeConflict {
			return v, err
		}
	}
	return v, nil
}

func nodeNames(s apiv1.Status) (names []string) {
	for _, n := range s.Nodes {
		names = append(names, n.Name)
	}
	return names
}
