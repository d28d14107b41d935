package move

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// startableWaits are the waits during which hamgr start leaves the decision to the leader. During the others, its
// request would only order a move that cannot happen.
var startableWaits = []core.WaitCode{
	core.WaitDependency, core.WaitBothHostsDown, core.WaitRebootDelay, core.WaitDaemon,
}

// A guest is lost if nothing is left to resume it from. Spare is a stale replica of its disks, from which it can still
// be booted.

func (a *app) start() *cobra.Command {
	var q apiv1.FailoverRequest
	var all bool
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use:   "start <guest>",
		Short: "Start a protected guest that is off or lost",
		Long: `Start a protected guest from its newest disks, without waiting for its --after dependencies.

If the host of a guest that is off is down, the guest boots on its backup host with all writes. A lost guest needs the
host with its newest disks. --lose-newer-writes boots a stale copy instead, and discards even acknowledged writes. Power
off the failed host before any boot on another one, because it may only be disconnected.

--all starts each guest after its dependencies, with a default --timeout of 5m each, and never discards writes. If a
guest's host is unreachable or a dependency fails, the command continues and exits with 1.`,
		Example: "  hamgr start web1\n  hamgr start --all",
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if all {
				return nil
			}
			p, err := a.GuestStatus(cmd.Context(), args[0])
			switch {
			case err != nil:
				return err
			case q.LoseNewer: // allowed in any phase, as a guest counts as lost only a few seconds after a power cut
				return a.confirmLoss(cmd, p.Domain, q)
			case p.Waiting != "" && !slices.Contains(startableWaits, p.Wait.Code):
				return apiv1.Failure(apiv1.CodeConflict, command.SeeExplain(p.Domain),
					"cannot start %s: %s", p.Domain, p.Waiting)
			case p.Waiting != "", p.Phase == core.Lost:
				return nil
			case p.Phase == core.Off:
				return confirmBootOnBackup(cmd, p)
			}
			return apiv1.Failure(apiv1.CodeConflict, command.SeeExplain(p.Domain),
				"cannot start %s: it is already %s on %s", p.Domain, p.Phase, p.Primary)
		},
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		limit, _ := cmd.Flags().GetDuration("timeout") // withFailoverRequest has defined it.
		if all {
			return a.startAll(cmd, q, limit)
		}
		return a.requestFailover(cmd, args[0], q, limit)
	}

	addAllFlag(c, &all, "start all protected guests, in their start order")
	c.Flags().BoolVar(&q.LoseNewer, "lose-newer-writes", false,
		"boot from a stale copy of the disks, discarding all later writes")
	return c
}

// confirmBootOnBackup prompts if a guest that is off would boot on its backup host because its own host is unreachable.
// hamgr cannot tell whether that host is dead or only disconnected.
func confirmBootOnBackup(cmd *cobra.Command, p apiv1.ProtectionStatus) error {
	if start := p.Actions.Start; start.Warning != "" {
		return command.Confirm(cmd, "%s.", start.Warning)
	}
	return nil
}
