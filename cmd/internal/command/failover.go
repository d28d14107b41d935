package command

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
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
		Use: "failover <guest>", GroupID: "Guests", Args: cobra.ExactArgs(1),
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
	c := a.withFailoverRequest(&q, &cobra.Command{
		Use: "move <guest> [<host>]", Aliases: []string{"migrate"}, GroupID: "Guests", Args: cobra.RangeArgs(1, 2),
		Short: "Live-migrate a guest to another host",
		Long: `Live-migrate a protected guest to its backup host. The handover happens at a checkpoint, so no packets or
state are lost. In restart mode, a guest that QEMU cannot migrate is shut down and booted on the other host.

If you name a different host, hamgr first copies (seeds) the guest's disks there, while the guest stays protected. The
guest is without a replica only while its memory is copied.`,
		Example: "  hamgr move web1\n  hamgr move web1 h2",
		PreRunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.Client().Status(cmd.Context())
			if err != nil {
				return err
			}
			p, err := s.Guest(args[0])
			needsCopy := len(args) > 1 && args[1] != p.Backup // the target is not the backup host
			isTarget := func(n apiv1.NodeStatus) bool { return n.Name == args[1] }
			// An older node would ignore the target, and move the guest to its backup host.
			ignoresTarget := func(n apiv1.NodeStatus) bool { return n.Level() < core.Since["Request.to"] }
			switch name := shell.Arg(args[0]); {
			case err != nil:
				return err
			case needsCopy && !slices.ContainsFunc(s.Nodes, isTarget):
				return s.NoSuchHost(args[1])
			case p.Phase == core.Lost:
				return apiv1.Failure(apiv1.CodeConflict, "run hamgr start "+name+" to start it",
					"cannot move %s: it is lost and not running", p.Domain)
			case p.Phase == core.Off:
				return apiv1.Failure(apiv1.CodeConflict, "run hamgr start "+name+" to start it",
					"cannot move %s: it is off", p.Domain)
			case needsCopy && slices.ContainsFunc(s.Nodes, ignoresTarget):
				return apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all hosts first",
					"cannot move %s from %s to %s: older hosts can only move a guest to its backup host (%s)",
					p.Domain, p.Primary, args[1], cmp.Or(p.Backup, "none"))
			case needsCopy:
				q.To = args[1]
			}
			a.warnAboutSnapshots(cmd.Context(), p.Protection)
			a.announceExposure(map[string]int{p.Domain: int(moveExposure(s, p, q).Seconds())})
			if p.Mode == core.ModeRestart {
				return Confirm(cmd, "If live migration is not possible, %s will be rebooted on %s.",
					p.Domain, cmp.Or(q.To, p.Backup))
			}
			return nil
		},
	})
	c.Flags().Bool("keep-home", false, "keep the guest's preferred host, so that hamgr balance moves it back")
	addNoSeedFlag(c, &q.NoSeed)
	c.ValidArgsFunction = a.completeMove
	return c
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
		Use: "start <guest>", GroupID: "Guests", Args: cobra.ExactArgs(1),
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
		var p core.Protection
		path := protectionPath(args[0]) + "/failover"
		if keep, err := cmd.Flags().GetBool("keep-home"); err == nil && !keep { // only move has the flag
			path += "?home" // the new host becomes the guest's preferred host
		}
		if err := a.Client().Do(cmd.Context(), http.MethodPost, path, q, &p); err != nil {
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
		p, err := a.waitUntilRunning(ctx, p)
		if err != nil {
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
	var p core.Protection
	err := a.Client().Do(ctx, http.MethodPost, protectionPath(guest)+"/failover", q, &p)
	if err == nil {
		_, err = a.waitUntilRunning(ctx, p)
	}
	return err
}

// waitUntilRunning waits for a failover request to complete. p is the response to that request.
func (a *App) waitUntilRunning(ctx context.Context, p core.Protection) (core.Protection, error) {
	from := p.Primary
	p, err := a.waitForDestination(ctx, p)
	// Nothing is left to wait for if the guest is already running on another host.
	if err == nil && (p.Primary == from || p.Phase == core.Recovering || p.Phase == core.Lost) {
		p, err = a.waitUntilMoved(ctx, p)
	}
	return p, err
}

// waitForDestination waits until the target host of a move has a replica, and the handover has started.
func (a *App) waitForDestination(ctx context.Context, p core.Protection) (_ core.Protection, err error) {
	from, to := p.Primary, p.Destination
	if to == "" {
		return p, nil
	}
	onTimeout := apiv1.Failure(apiv1.CodeFailed,
		"the guest will move when the copy completes; run hamgr status to follow it",
		"%s is still being copied to %s", p.Domain, to)
	now, shown, rejected := apiv1.ProtectionStatus{Protection: p}, "", to+" rejected it"
	for w := a.watchGuest(p.Domain); p.Destination != ""; {
		text := cmp.Or(now.Seeding(), fmt.Sprintf("copying %s from %s to %s", p.Mode.Copies(), from, to))
		if text != shown {
			shown = text
			fmt.Fprintf(a.ErrOut, "%s: %s\n", p.Domain, text)
		}
		if p.Seed.Host != "" {
			rejected = cmp.Or(p.Seed.Failure(), "the move was cancelled")
		}
		if now, err = nextProtection(ctx, w, &p, onTimeout); err != nil {
			return p, err
		}
	}
	if p.Primary != to && p.Backup != to {
		return p, apiv1.Failure(apiv1.CodeRefused, seeEvents, "%s was not moved and is %s on %s: %s",
			p.Domain, p.Phase, p.Primary, cmp.Or(p.Refused[to], rejected))
	}
	return p, nil
}

// whyMoveFailed explains a failed move: either a host rejected the guest, or the primary could not hand it over.
func (a *App) whyMoveFailed(ctx context.Context, p core.Protection) string {
	events, _ := a.Client().Events(ctx, 0, 0) // Without them, the explanation is less precise.
	for _, e := range events {
		if e.Kind == core.MoveFailed && e.Domain == p.Domain && e.Time.Equal(p.MoveFailedAt) {
			return e.Cause
		}
	}
	for node, why := range p.Refused { // any one of the rejections will do
		return fmt.Sprintf("%s rejected it: %s", node, why)
	}
	return "the handover failed; use hamgr failover --now to fail over without a handover"
}

func blockedPort(p apiv1.ProtectionStatus) string { return cmp.Or(p.Stats, &apiv1.Stats{}).BlockedPort }

// waitUntilMoved waits until the guest runs on another host, or has been started again.
func (a *App) waitUntilMoved(ctx context.Context, p core.Protection) (core.Protection, error) {
	from := p.Primary
	if !p.Moving { // the move is already decided, so p.Primary is the new host
		from = p.Former
	}
	if p.ColdStart { // the guest may start on the host where it last ran
		from = ""
	}
	for w, told := a.watchGuest(p.Domain), false; ; {
		switch {
		case p.Phase == core.Lost:
			return p, apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s was lost: %s", p.Domain, p.Reason)
		case p.Phase == core.Off:
			return p, apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s is off: %s", p.Domain, p.Reason)
		case p.Primary != from && p.Phase != core.Recovering:
			return p, nil
		case p.Primary == from && !p.Moving:
			return p, apiv1.Failure(apiv1.CodeRefused, seeEvents,
				"%s stays on %s: %s", p.Domain, from, a.whyMoveFailed(ctx, p))
		}
		now, err := nextProtection(ctx, w, &p, apiv1.Failure(apiv1.CodeFailed, seeEvents,
			"%s has not moved yet: it is %s on %s", p.Domain, p.Phase, p.Primary))
		if err != nil {
			return p, err
		}
		if why := blockedPort(now); why != "" && p.Moving && !told {
			fmt.Fprintf(a.ErrOut, "%s: waiting, because %s\n", p.Domain, why)
			told = true
		}
	}
}
