package move

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file requests the leader's plan for a drain, a move or a balance. Only for a leader that makes no
// plans do the commands predict anything themselves (olderleader.go and olderbalance.go).

// errNoPlanner means that the leader is too old to make a plan.
var errNoPlanner = errors.New("the leader is too old to predict the effects")

// askForPlan returns the leader's plan. After any error, the effects of the work are unknown, but it is still possible.
func (a *app) askForPlan(ctx context.Context, w apiv1.Work) ([]core.GuestPlan, error) {
	plans, err := a.Client().Plan(ctx, w)
	if command.ExitCode(err) == command.ExitNotFound {
		return nil, errNoPlanner
	}
	if err != nil {
		cause := apiv1.AsError(err)
		return nil, apiv1.Failure(cause.Code, cause.Advice, "cannot predict the effects: %s", cause.Message)
	}
	return plans, nil
}

// addNoSeedFlag adds --no-seed to a command that moves replicas.
func addNoSeedFlag(c *cobra.Command, noSeed *bool) {
	c.Flags().BoolVar(noSeed, "no-seed", false,
		"give up the replica before copying the disks; a guest is unprotected during that copy")
}
