package move

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// portTimeout is how long a host waits for the bridge port of a move's destination.
const portTimeout = 70 * time.Second

// runsOn is the output for a guest, its new host and its generation.
const runsOn = "%s runs on %s (generation %d)\n"

// withFailoverRequest adds the action and the flags that the commands failover, move and start share. All three send q,
// which their flags and PreRunE fill in, and then wait until the guest is running.
func (a *app) withFailoverRequest(q *apiv1.FailoverRequest, c *cobra.Command) *cobra.Command {
	var limit time.Duration
	c.ValidArgsFunction = a.CompleteOneProtected
	c.RunE = func(cmd *cobra.Command, args []string) error {
		return a.requestFailover(cmd, args[0], *q, limit)
	}

	c.Flags().DurationVar(&limit, "timeout", 30*time.Second,
		"how long to wait for the guest to run; the default is extended during a sync")
	return command.WithYesFlag(c)
}

// requestFailover sends the request of one of those commands, and prints where the guest then runs.
func (a *app) requestFailover(cmd *cobra.Command, guest string, q apiv1.FailoverRequest, limit time.Duration) error {
	p, err := a.awaitFailover(cmd, guest, q, limit)
	if err != nil {
		return err
	}
	return a.Printf(p, runsOn, p.Domain, p.Primary, p.Generation)
}

// awaitFailover is requestFailover without the output.
func (a *app) awaitFailover(cmd *cobra.Command, guest string, q apiv1.FailoverRequest, limit time.Duration) (core.Protection, error) {
	keep, undefined := cmd.Flags().GetBool("keep-home") // Only move has the flag, and changes the preferred host.
	p, err := a.Client().Failover(cmd.Context(), guest, q, undefined == nil && !keep)
	if err != nil {
		return p, err
	}
	if p.Destination != "" && !cmd.Flags().Changed("timeout") { // the guest must be copied there first
		limit += command.SyncTimeout
	}
	if p.Moving && !cmd.Flags().Changed("timeout") {
		limit += portTimeout
	}
	ctx, cancel := a.WithCopyTimeout(cmd.Context(), p.Domain, limit, nil)
	defer cancel()
	return a.waitUntilRunning(ctx, p)
}

// runFailover sends a failover request, and waits until the guest is running. It keeps the guest's preferred host.
func (a *app) runFailover(ctx context.Context, guest string, q apiv1.FailoverRequest) error {
	p, err := a.Client().Failover(ctx, guest, q, false)
	if err != nil {
		return err
	}
	_, err = a.waitUntilRunning(ctx, p)
	return err
}
