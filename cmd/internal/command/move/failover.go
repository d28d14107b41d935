package move

import (
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file implements hamgr failover. The commands move and start send the same request, and share the code that waits
// for its result (failoverwait.go). A guest's primary is the host that runs it, and its backup host has its replica.

func (a *app) failover() *cobra.Command {
	var q apiv1.FailoverRequest
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use: "failover <guest>", Args: cobra.ExactArgs(1),
		Short: "Fail a guest over to its backup host",
		Long: `Fail a guest over to its backup host. You rarely need this, because hamgr does it when a host fails. Use
--now if the guest's host is not responding. For a lost guest, this is the same as hamgr start.

Without --now, this is hamgr move --keep-home. With --yes, it has no plan, and proceeds even if the guest is rebooted or
left without a replica. That also lifts the limits of a move that is waiting for your consent.

In restart mode, --now reboots the guest, which needs a terminal or --yes.`,
		Example: "  hamgr failover web1 --now",
		PreRunE: func(cmd *cobra.Command, args []string) error { return a.confirmFailover(cmd, args[0], &q) },
	})
	c.Flags().BoolVar(&q.Now, "now", false, "resume from the last checkpoint without waiting for the current host")
	return c
}

// confirmFailover asks before hamgr failover harms a running guest. It limits a handover to what the user has accepted.
func (a *app) confirmFailover(cmd *cobra.Command, guest string, q *apiv1.FailoverRequest) error {
	if command.Yes(cmd) {
		return nil
	}
	p, err := a.GuestStatus(cmd.Context(), guest)
	switch {
	case err != nil: // The request reports that error. If it gets through, it accepts no harm.
		q.Consent = allowance{}.consentTo(nil)
	case p.Phase != core.Protected || p.Waiting != "": // It is down, or the leader refuses the request.
	case !q.Now:
		q.Consent, err = a.confirmMove(cmd, apiv1.Work{Move: guest}, core.Harm{}, noFlags)
		return err
	case p.Mode == core.ModeRestart:
		return command.ConfirmOrYes(cmd, "pass --yes to accept that", "%s will be rebooted without a shutdown.", guest)
	}
	return a.confirmLoss(cmd, guest, *q)
}

// confirmLoss prompts if the request makes the guest lose writes or recent work.
func (a *app) confirmLoss(cmd *cobra.Command, guest string, q apiv1.FailoverRequest) error {
	switch {
	case q.LoseNewer:
		if p, err := a.GuestStatus(cmd.Context(), guest); err == nil && p.Spare.Unclean {
			return command.Confirm(cmd, "%s. %s will boot from that copy. Its last host must be powered off.",
				p.Spare.Warning(), guest)
		}
		return command.Confirm(cmd, "%s will boot from a stale copy of its disks and lose all later writes. "+
			"Its last host must be powered off.", guest)
	case q.Now:
		return command.Confirm(cmd, "%s will lose all work done since its last checkpoint.", guest)
	}
	return nil
}
