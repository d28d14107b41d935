package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file contains the commands that change where a guest runs. Its primary is the host that runs it, and its backup
// host has its replica. A guest is lost if nothing is left to resume it from. Spare is a stale replica of its disks,
// from which it can still be booted.

func (a *App) failover() *cobra.Command {
	var q apiv1.FailoverRequest
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use: "failover <guest>", Args: cobra.ExactArgs(1),
		Short: "Fail a guest over to its backup host",
		Long: `Fail a guest over to its backup host. hamgr does this automatically when a host fails, so you rarely need
this command.

With --now, the backup host resumes the guest from the last checkpoint without waiting for the current host. Use it when
that host is not responding. Without --now, this is the same as hamgr move, or as hamgr start for a lost guest.`,
		Example: "  hamgr failover web1 --now",
		PreRunE: func(cmd *cobra.Command, args []string) error { return a.confirmLoss(cmd, args[0], q) },
	})
	c.Flags().BoolVar(&q.Now, "now", false, "resume from the last checkpoint without waiting for the current host")
	c.Flags().BoolVar(&q.LoseNewer, "lose-newer-writes", false, "same as for hamgr start")
	_ = c.Flags().MarkHidden("lose-newer-writes")
	return c
}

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

func (a *App) start() *cobra.Command {
	var q apiv1.FailoverRequest
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use: "start <guest>", Args: cobra.ExactArgs(1),
		Short: "Start a protected guest that is off or lost",
		Long: `Start a protected guest that is off or lost, using its most recent disks.

A guest that is off starts on its own host. If that host is down, the guest boots on its backup host without losing any
writes. Power off the failed host first, because hamgr cannot tell whether it is dead or only disconnected.

A lost guest starts on the host that has its most recent disks. If that host is unreachable, the command fails and names
the host.

If a guest is waiting for its --after dependencies, this command starts it without them.

hamgr status reports when another host has a stale copy of the disks. Use --lose-newer-writes to boot from that copy.
This discards all later writes, even acknowledged ones. Power off the guest's last host first.`,
		Example: "  hamgr start web1\n  hamgr start web1 --lose-newer-writes",
		PreRunE: func(cmd *cobra.Command, args []string) error {
			p, err := a.guestStatus(cmd.Context(), args[0])
			switch {
			case err != nil:
				return err
			case q.LoseNewer: // allowed in any phase, as a guest counts as lost only a few seconds after a power cut
				return a.confirmLoss(cmd, p.Domain, q)
			case p.Waiting != "", p.Phase == core.Lost:
				return nil
			case p.Phase == core.Off:
				return a.confirmBootOnBackup(cmd, p.Protection)
			}
			return apiv1.Failure(apiv1.CodeConflict, seeExplain(p.Domain),
				"cannot start %s: it is already %s on %s", p.Domain, p.Phase, p.Primary)
		},
	})
	c.Flags().BoolVar(&q.LoseNewer, "lose-newer-writes", false,
		"boot from a stale copy of the disks, discarding all later writes")
	return c
}

// confirmBootOnBackup prompts if a guest that is off would boot on its backup host because its own host is unreachable.
// hamgr cannot tell whether that host is dead or only disconnected.
func (a *App) confirmBootOnBackup(cmd *cobra.Command, p core.Protection) error {
	nodes, err := a.Client().Nodes(cmd.Context())
	unreachable := slices.ContainsFunc(nodes, func(n apiv1.NodeStatus) bool {
		return n.Name == p.Primary && n.State == "silent"
	})
	if err != nil || !unreachable || !p.Spare.Complete { // without a complete replica, it cannot boot elsewhere
		return err
	}
	return Confirm(cmd, "%s is unreachable, so %s will boot on %s. Make sure that it is not running on %[1]s.",
		p.Primary, p.Domain, p.Spare.Node)
}

// confirmLoss prompts if the request makes the guest lose writes or recent work.
func (a *App) confirmLoss(cmd *cobra.Command, guest string, q apiv1.FailoverRequest) error {
	switch {
	case q.LoseNewer:
		if p, err := a.guestStatus(cmd.Context(), guest); err == nil && p.Spare.Unclean {
			return Confirm(cmd, "%s. %s will boot from that copy. Its last host must be powered off.",
				p.Spare.Warning(), guest)
		}
		return Confirm(cmd, "%s will boot from a stale copy of its disks and lose all later writes. "+
			"Its last host must be powered off.", guest)
	case q.Now:
		return Confirm(cmd, "%s will lose all work done since its last checkpoint.", guest)
	}
	return nil
}

// portTimeout is how long a host waits for the bridge port of a move's destination.
const portTimeout = 70 * time.Second

// withFailoverRequest adds the action and the flags that the commands failover, move and start share. All three send q,
// which their flags and PreRunE fill in, and then wait until the guest is running.
func (a *App) withFailoverRequest(q *apiv1.FailoverRequest, c *cobra.Command) *cobra.Command {
	var limit time.Duration
	c.ValidArgsFunction = a.completeOneProtected
	c.RunE = func(cmd *cobra.Command, args []string) error {
		keep, undefined := cmd.Flags().GetBool("keep-home") // Only move has the flag, and changes the preferred host.
		p, err := a.Client().Failover(cmd.Context(), args[0], *q, undefined == nil && !keep)
		if err != nil {
			return err
		}
		if p.Destination != "" && !cmd.Flags().Changed("timeout") { // the guest must be copied there first
			limit += syncTimeout
		}
		if p.Moving && !cmd.Flags().Changed("timeout") {
			limit += portTimeout
		}
		ctx, cancel := a.withCopyTimeout(cmd.Context(), p.Domain, limit, nil)
		defer cancel()
		if p, err = a.waitUntilRunning(ctx, p); err != nil {
			return err
		}
		return a.Printf(p, "%s runs on %s (generation %d)\n", p.Domain, p.Primary, p.Generation)
	}
	c.Flags().DurationVar(&limit, "timeout", 30*time.Second,
		"how long to wait for the guest to run; the default restarts while a copy runs")
	return WithYesFlag(c)
}

// runFailover sends a failover request, and waits until the guest is running. It keeps the guest's preferred host.
func (a *App) runFailover(ctx context.Context, guest string, q apiv1.FailoverRequest) error {
	p, err := a.Client().Failover(ctx, guest, q, false)
	if err == nil {
		_, err = a.waitUntilRunning(ctx, p)
	}
	return err
}

// waitUntilRunning waits until a guest runs on another host, or has been started again. p is the response to the request.
func (a *App) waitUntilRunning(ctx context.Context, p core.Protection) (core.Protection, error) {
	from, to, narrate, seedFailure := p.Primary, p.Destination, a.newNarrator(), ""
	if p.ColdStart { // The guest may start on the host where it last ran.
		from = ""
	} else if to == "" && !p.Moving { // The failover is already decided, so p.Primary is the new host.
		from = p.Former
	}
	return a.awaitGuest(ctx, p, func(p core.Protection) error {
		if p.Destination != "" {
			return apiv1.Failure(apiv1.CodeFailed, "it will move when the copy completes, unless you run hamgr move --cancel "+
				shell.Arg(p.Domain), "%s is still being copied to %s", p.Domain, p.Destination)
		}
		return apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s has not moved yet: it is %s on %s", p.Domain, p.Phase, p.Primary)
	}, func(p apiv1.ProtectionStatus) (bool, error) {
		switch {
		case p.Phase == core.Lost:
			return true, apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s was lost: %s", p.Domain, p.Reason)
		case p.Phase == core.Off:
			return true, apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s is off: %s", p.Domain, p.Reason)
		case p.Primary == from && !p.Moving && p.NeedsReboot != "":
			return true, apiv1.Failure(apiv1.CodeRefused,
				fmt.Sprintf("to accept that, run hamgr move %s %s --allow-reboot; otherwise, run hamgr move --cancel %[1]s",
					shell.Arg(p.Domain), p.Backup),
				"%s stays on %s, because it would be rebooted: %s", p.Domain, from, p.NeedsReboot)
		case to != "" && p.Destination == to:
			seedFailure = p.Seed.Failure()
			narrate(p.Domain + ": " + cmp.Or(p.Seeding(), fmt.Sprintf("copying %s from %s to %s", p.Mode.Copies(), from, to)))
		case to != "" && p.Primary != to && p.Backup != to:
			return true, apiv1.Failure(apiv1.CodeRefused, seeEvents, "%s was not moved and is %s on %s: %s",
				p.Domain, p.Phase, p.Primary, cmp.Or(p.Refused[to], a.whyNotMoved(ctx, p.Protection, cmp.Or(seedFailure, to+" rejected it"))))
		case p.Primary == from && !p.Moving:
			return true, apiv1.Failure(apiv1.CodeRefused, seeEvents, "%s stays on %s: %s", p.Domain, from,
				a.whyNotMoved(ctx, p.Protection, "the handover failed; use hamgr failover --now to fail over without a handover"))
		case p.Moving && blockedPort(p) != "":
			narrate(p.Domain + ": waiting, because " + blockedPort(p))
		}
		return p.Primary != from && p.Phase != core.Recovering, nil
	})
}

// whyNotMoved explains a move that has ended without its guest: it was cancelled, failed or was rejected.
func (a *App) whyNotMoved(ctx context.Context, p core.Protection, otherwise string) string {
	events, _ := a.Client().Events(ctx, 0, 0) // Without them, the explanation is less precise.
	events = slices.DeleteFunc(events, func(e core.Event) bool { return e.Domain != p.Domain })
	for _, e := range slices.Backward(events) {
		if e.Kind == core.MoveFailed && e.Time.Equal(p.MoveFailedAt) {
			return e.Cause
		}
		if e.Kind == core.MoveCancelled || e.Kind == core.SeedCancelled {
			return "the move was cancelled: " + e.Cause
		}
		if e.Kind == core.Move || e.Kind == core.MoveTo || e.Kind == core.Seed {
			break
		}
	}
	for node, why := range p.Refused { // Any one of the rejections will do.
		return fmt.Sprintf("%s rejected it: %s", node, why)
	}
	return otherwise
}

func blockedPort(p apiv1.ProtectionStatus) string { return cmp.Or(p.Stats, &apiv1.Stats{}).BlockedPort }
