package move

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// moveResult is the output of hamgr move.
type moveResult struct {
	core.Protection
	LeftBehind []apiv1.LeftBehind `json:"left_behind,omitempty"`
}

func (a *app) move() *cobra.Command {
	var q apiv1.FailoverRequest
	var dryRun, cancel bool
	var allowed core.Harm
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use: "move <guest> [<host>]", Aliases: []string{"migrate"}, Args: cobra.RangeArgs(1, 2),
		Short: "Live-migrate a guest to another host",
		Long: `Live-migrate a protected guest, by default to its backup host, without losing packets. For another host,
hamgr first copies (seeds) the disks while the guest stays protected. It lacks a replica only while its memory is
copied. In restart mode, a guest that QEMU cannot migrate is rebooted. A stopped guest moves without being started.

The command first prints its plan, and asks before a reboot or a loss of the replica. Without a terminal, these need
their --allow flag or --yes. If either becomes necessary unannounced, the guest stays, unless you pass that flag.

The destination becomes the guest's preferred host. Its own images and snapshots stay behind, and the command lists
them. To bring the disks along, run hamgr disks --move afterwards.`,
		Example: "  hamgr move web1\n  hamgr move web1 h2 --dry-run",
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := a.Status(cmd.Context())
		if err != nil {
			return err
		}
		p, err := checkMove(s, args, &q)
		if err != nil {
			return err
		}
		pending := p.Destination != "" || p.Moving || p.NeedsReboot != "" || p.Transfer.Move
		if cancel || q.To == p.Primary && pending && !dryRun {
			return a.cancelMove(cmd.Context(), p.Protection)
		}

		left := a.leftBehind(cmd, p.Protection, cmp.Or(q.To, p.Backup, p.Spare.Node))
		work := apiv1.Work{Move: p.Domain, To: q.To, NoSeed: q.NoSeed}
		if dryRun {
			return a.printMovePlan(cmd.Context(), work, left)
		}
		if q.Consent, err = a.confirmMove(cmd, work, allowed, flagsOfMove); err != nil {
			return err
		}
		if p.Phase == core.Off {
			return a.moveOff(cmd, p.Domain, q.To, left)
		}
		limit, _ := cmd.Flags().GetDuration("timeout")
		moved, err := a.awaitFailover(cmd, args[0], q, limit)
		if err != nil {
			return err
		}
		return a.Printf(moveResult{moved, left}, runsOn, moved.Domain, moved.Primary, moved.Generation)
	}
	c.Flags().BoolVar(&allowed.Reboot, "allow-reboot", false, "reboot the guest if it cannot be migrated live")
	c.Flags().BoolVar(&allowed.NoReplica, "allow-no-replica", false,
		"move the guest even if it is left without a replica")
	c.Flags().Bool("keep-home", false, "keep the guest's preferred host, so that hamgr balance moves it back")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show what would happen, without moving the guest")
	c.Flags().BoolVar(&cancel, "cancel", false, "withdraw a move that has not handed the guest over yet")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	addNoSeedFlag(c, &q.NoSeed)
	c.ValidArgsFunction = a.CompleteMove
	return c
}

// cancelMove withdraws the move of a guest. Its host cannot take back a shutdown for a reboot, and the cluster does not
// know whether one has begun.
func (a *app) cancelMove(ctx context.Context, before core.Protection) error {
	p, err := a.Client().CancelMove(ctx, before.Domain)
	if err != nil {
		return err
	}
	if before.Moving && before.Mode == core.ModeRestart {
		return a.Printf(p, "The move was cancelled, and %s stays on %s, unless it is already shutting down for a "+
			"reboot. In that case, it still boots on %s.\n", p.Domain, p.Primary, p.Backup)
	}
	return a.Printf(p, "The move was cancelled, and %s stays on %s.\n", p.Domain, p.Primary)
}
