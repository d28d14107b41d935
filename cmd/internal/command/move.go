package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) move() *cobra.Command {
	var q apiv1.FailoverRequest
	var dryRun, cancel bool
	var allowed core.Harm
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use: "move <guest> [<host>]", Aliases: []string{"migrate"}, Args: cobra.RangeArgs(1, 2),
		Short: "Live-migrate a guest to another host",
		Long: `Live-migrate a protected guest to its backup host. The handover happens at a checkpoint, so no packets or
state are lost. In restart mode, a guest that QEMU cannot migrate is shut down and booted on the other host. The command
first prints what will happen, and asks on a terminal before the guest is rebooted or left without a replica. If
that becomes necessary although the plan has not announced it, the guest stays where it is, unless you pass
--allow-reboot or --allow-no-replica.

If you name a different host, hamgr first copies (seeds) the guest's disks there, while the guest stays protected. The
guest is without a replica only while its memory is copied. Until the handover, --cancel withdraws a move.`,
		Example: "  hamgr move web1\n  hamgr move web1 h2 --dry-run\n  hamgr move web1 --cancel",
	})
	move := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := a.Client().Status(cmd.Context())
		if err != nil {
			return err
		}
		p, err := checkMove(s, args, &q)
		if err != nil {
			return err
		}
		pending := p.Destination != "" || p.Moving || p.NeedsReboot != ""
		if cancel || q.To == p.Primary && pending && !dryRun {
			return a.cancelMove(cmd.Context(), p.Domain)
		}

		a.warnAboutSnapshots(cmd.Context(), p.Protection)
		if dryRun {
			return a.printMovePlan(cmd.Context(), s, p, q)
		}
		if q.Consent, err = a.confirmMove(cmd, s, apiv1.Work{Move: p.Domain, To: q.To, NoSeed: q.NoSeed}, allowed); err != nil {
			return err
		}
		return move(cmd, args)
	}
	c.Flags().BoolVar(&allowed.Reboot, "allow-reboot", false, "reboot the guest if it cannot be migrated live")
	c.Flags().BoolVar(&allowed.NoReplica, "allow-no-replica", false, "move the guest even if it is left without a replica")
	c.Flags().Bool("keep-home", false, "keep the guest's preferred host, so that hamgr balance moves it back")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show what would happen, without moving the guest")
	c.Flags().BoolVar(&cancel, "cancel", false, "withdraw a move that has not handed the guest over yet")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel")
	addNoSeedFlag(c, &q.NoSeed)
	c.ValidArgsFunction = a.completeMove
	return c
}

func (a *App) cancelMove(ctx context.Context, guest string) error {
	p, err := a.Client().CancelMove(ctx, guest)
	if err != nil {
		return err
	}
	return a.Printf(p, "The move was cancelled, and %s stays on %s.\n", p.Domain, p.Primary)
}

// printMovePlan is the dry run of a move.
func (a *App) printMovePlan(ctx context.Context, s apiv1.Status, p apiv1.ProtectionStatus, q apiv1.FailoverRequest) error {
	plans, err := a.askForPlan(ctx, apiv1.Work{Move: p.Domain, To: q.To, NoSeed: q.NoSeed})
	if errors.Is(err, errNoPlanner) {
		a.warnf("%v, so this is an estimate", err)
		plans = []core.GuestPlan{estimateMove(s, p, q)}
	} else if err != nil {
		return err
	}
	return a.Print(plans, func(w io.Writer) { showPlans(w, plans) })
}

// confirmMove prints the plan of a move, asks about any harm beyond allowed, and returns the user's consent.
func (a *App) confirmMove(cmd *cobra.Command, s apiv1.Status, w apiv1.Work, allowed core.Harm) (*core.Consent, error) {
	var flags allowance
	if allowed.Reboot {
		flags.reboot = []string{w.Move}
	}
	if allowed.NoReplica {
		flags.noReplica = []string{w.Move}
	}

	plans, noPlan := a.askForPlan(cmd.Context(), w)
	plans = slices.DeleteFunc(plans, func(p core.GuestPlan) bool { return p.Stays != "" }) // The request's error says why.
	showPlans(a.ErrOut, plans)
	a.warnAboutLimits(s, noPlan)

	questions := flags.questions(plans, core.Harm{Reboot: true, NoReplica: true})
	if len(plans) == 0 {
		questions = flags.unknownReboots(s, func(p core.Protection) bool { return p.Domain == w.Move })
	}
	return flags.consentTo(s, plans), confirmHarm(cmd, questions, "")
}

// checkMove returns the guest of hamgr move, and puts the destination into q unless that is its backup host.
func checkMove(s apiv1.Status, args []string, q *apiv1.FailoverRequest) (apiv1.ProtectionStatus, error) {
	p, err := s.Guest(args[0])
	if len(args) > 1 && args[1] != p.Backup {
		q.To = args[1]
	}
	isTarget := func(n apiv1.NodeStatus) bool { return n.Name == q.To }
	// An older node would ignore the target, and move the guest to its backup host.
	ignoresTarget := func(n apiv1.NodeStatus) bool { return n.Level() < core.Since["Request.to"] }
	switch start := "run hamgr start " + shell.Arg(args[0]) + " to start it"; {
	case err != nil:
	case len(args) > 1 && args[1] != p.Backup && !slices.ContainsFunc(s.Nodes, isTarget):
		err = s.NoSuchHost(q.To)
	case p.Phase == core.Lost:
		err = apiv1.Failure(apiv1.CodeConflict, start, "cannot move %s: it is lost and not running", p.Domain)
	case p.Phase == core.Off:
		err = apiv1.Failure(apiv1.CodeConflict, start, "cannot move %s: it is off", p.Domain)
	case q.To != "" && slices.ContainsFunc(s.Nodes, ignoresTarget):
		err = apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all hosts first",
			"cannot move %s from %s to %s: older hosts can only move a guest to its backup host (%s)",
			p.Domain, p.Primary, q.To, cmp.Or(p.Backup, "none"))
	}
	return p, err
}

// warnAboutSnapshots prints nothing if the hosts do not respond in time.
func (a *App) warnAboutSnapshots(ctx context.Context, p core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	guests, _ := a.allGuests(ctx)
	for _, g := range guests {
		if g.UUID == p.UUID && g.Node == p.Primary && g.Snapshots > 0 {
			fmt.Fprintln(a.ErrOut, "warning:", g.SnapshotWarning())
		}
	}
}
