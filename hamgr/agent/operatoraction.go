package agent

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// controlRetryTime limits the retries of an operator's action on a guest.
const controlRetryTime = 5 * time.Second

// logAction records an operator's action before it happens. The managers accept that only in the current generation,
// which proves that the domain on this host is the guest, and not its replica or an old copy.
func (a *Agent) logAction(ctx context.Context, name string, kind core.Kind, cause string) error {
	return a.proposeAsPrimary(ctx, core.Command{Kind: kind, Domain: name, Cause: cause})
}

// proposeAsPrimary proposes a command in the guest's current generation, as long as this host is its primary.
func (a *Agent) proposeAsPrimary(ctx context.Context, c core.Command) error {
	name := c.Domain
	ctx, cancel := context.WithTimeoutCause(ctx, controlRetryTime,
		apiv1.Failure(apiv1.CodeUnreachable, "see hamgr status", "%s cannot reach the managers", a.node.Name))
	defer cancel()
	if err := a.up(ctx); err != nil {
		return err
	}
	return wait.Poll(ctx, node.Pause, func() (bool, error) {
		p := a.node.Cluster.State().Protections[name]
		if p.Primary != a.node.Name {
			return false, apiv1.Failure(apiv1.CodeConflict, "try again", "%s is no longer on %s", name, a.node.Name)
		}
		c.Generation = p.Generation
		err := a.node.Propose(ctx, c)
		if core.Refused(err) && !errors.Is(err, core.ErrStaleGeneration) {
			return false, err
		}
		return err == nil, nil
	})
}
