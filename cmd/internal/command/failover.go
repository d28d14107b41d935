package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) failover() *cobra.Command {
	var q apiv1.FailoverRequest
	c := a.relocation(&q, &cobra.Command{
		Use: "failover <guest>", GroupID: "When something is wrong", Args: cobra.ExactArgs(1),
		Short: "Fail a guest over to its backup host",
		Long: `Fail a guest over to its backup host. hamgr does this automatically when a host fails, so you rarely need this
command.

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
	c := a.relocation(&q, &cobra.Command{
		Use: "move <guest> [<host>]", Aliases: []string{"migrate"}, GroupID: "Guests", Args: cobra.RangeArgs(1, 2),
		Short: "Live-migrate a guest to another host",
		Long: `Live-migrate a protected guest to its backup host. The handover happens at a checkpoint, so no packets or state
are lost. In restart mode, a guest that QEMU cannot migrate is shut down and booted on the other host.

If you name a different host, hamgr first copies the guest to that host. The guest is not protected during this copy.`,
		Example: "  hamgr move web1\n  hamgr move web1 h2",
		PreRunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.Client().Status(cmd.Context())
			if err != nil {
				return err
			}
			p, err := s.Guest(args[0])
			switch name := shell.Arg(args[0]); {
			case err != nil:
				return err
			case len(args) > 1 && args[1] != p.Backup && !slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == args[1] }):
				return s.NoSuchHost(args[1])
			case p.Phase == core.Lost:
				return apiv1.Failure(apiv1.CodeConflict, "run hamgr start "+name+" to start it",
					"cannot move %s: it is lost and not running", p.Domain)
			case p.Phase == core.Off:
				return apiv1.Failure(apiv1.CodeConflict, "run hamgr start "+name+" to start it",
					"cannot move %s: it is off", p.Domain)
			case len(args) > 1 && args[1] != p.Backup:
				if slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Level() < core.Since["Request.to"] }) { // it would move the guest to its backup
					return apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all hosts first",
						"cannot move %s from %s to %s: older hosts can only move a guest to its backup host (%s)",
						p.Domain, p.Primary, args[1], cmp.Or(p.Backup, "none"))
				}
				q.To = args[1]
			}
			if p.Mode == core.ModeRestart {
				return Confirm(cmd, "If live migration is not possible, %s will be rebooted on %s.",
					p.Domain, cmp.Or(q.To, p.Backup))
			}
			return nil
		},
	})
	c.Flags().Bool("keep-home", false, "keep the guest's preferred host, so that hamgr balance moves it back")
	c.ValidArgsFunction = a.completeMove
	return c
}

func (a *App) start() *cobra.Command {
	var q apiv1.FailoverRequest
	c := a.relocation(&q, &cobra.Command{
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
			p, err := a.find(cmd.Context(), args[0])
			if err == nil && p.Waiting != "" && !q.LoseNewer {
				return nil
			}
			if err == nil && p.Phase == core.Off && !q.LoseNewer {
				return a.confirmElsewhere(cmd, p.Protection)
			}
			if err == nil && p.Phase != core.Lost && !q.LoseNewer { // after a power cut it takes some seconds until it counts as lost
				err = apiv1.Failure(apiv1.CodeConflict, seeExplain(p.Domain),
					"cannot start %s: it is already %s on %s", p.Domain, p.Phase, p.Primary)
			}
			if err != nil {
				return err
			}
			return a.confirmLoss(cmd, p.Domain, q)
		},
	})
	c.Flags().BoolVar(&q.LoseNewer, "lose-newer-writes", false,
		"boot from a stale copy of the disks, discarding all later writes")
	return c
}

// confirmElsewhere asks before a guest that is off is booted on its backup: hamgr cannot tell a dead host from one that is cut off.
func (a *App) confirmElsewhere(cmd *cobra.Command, p core.Protection) error {
	nodes, err := a.Client().Nodes(cmd.Context())
	silent := slices.ContainsFunc(nodes, func(n apiv1.NodeStatus) bool { return n.Name == p.Primary && n.State == "silent" })
	if err != nil || !silent || !p.Spare.Complete {
		return err
	}
	return Confirm(cmd, "%s is unreachable, so %s will boot on %s. Make sure that it is not running on %[1]s.",
		p.Primary, p.Domain, p.Spare.Node)
}

// confirmLoss is for requests after which the guest lacks something.
func (a *App) confirmLoss(cmd *cobra.Command, guest string, q apiv1.FailoverRequest) error {
	switch {
	case q.LoseNewer:
		if p, err := a.find(cmd.Context(), guest); err == nil && p.Spare.Unclean {
			return Confirm(cmd, "%s. %s will boot from that copy. Its last host must be powered off.", p.Spare.Warning(), guest)
		}
		return Confirm(cmd, "%s will boot from a stale copy of its disks and lose all later writes. "+
			"Its last host must be powered off.", guest)
	case q.Now:
		return Confirm(cmd, "%s will lose all work done since its last checkpoint.", guest)
	}
	return nil
}

// relocation is what failover, move and start have in common: they wait until the guest runs on another host, or again.
func (a *App) relocation(q *apiv1.FailoverRequest, c *cobra.Command) *cobra.Command {
	var limit time.Duration
	c.ValidArgsFunction = a.completeDomains
	c.RunE = func(cmd *cobra.Command, args []string) error {
		var p core.Protection
		path := protectionPath(args[0]) + "/failover"
		if keep, err := cmd.Flags().GetBool("keep-home"); err == nil && !keep { // only move has the flag
			path += "?home"
		}
		if err := a.Client().Do(cmd.Context(), http.MethodPost, path, q, &p); err != nil {
			return err
		}
		if p.Destination != "" && !cmd.Flags().Changed("timeout") {
			limit += copyLimit
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), limit)
		defer cancel()
		p, err := a.waitUntilThere(ctx, p)
		if err != nil {
			return err
		}
		return a.Print(p, func(w io.Writer) {
			fmt.Fprintf(w, "%s runs on %s (generation %d)\n", p.Domain, p.Primary, p.Generation)
		})
	}
	c.Flags().DurationVar(&limit, "timeout", 30*time.Second,
		"how long to wait for the guest to run; by default 10m more if the guest must be copied first")
	return Confirmed(c)
}

// waitUntilThere takes the answer to a request for a failover.
func (a *App) waitUntilThere(ctx context.Context, p core.Protection) (core.Protection, error) {
	from := p.Primary
	p, err := a.waitForDestination(ctx, p)
	if err == nil && (p.Primary == from || p.Phase == core.Recovering || p.Phase == core.Lost) {
		p, err = a.waitUntilMoved(ctx, p)
	}
	return p, err
}

// copyLimit is how long commands wait for a first copy, unless they are told otherwise.
const copyLimit = 10 * time.Minute

// waitForDestination waits until the host to which a guest is to move has its replica, and the move has begun.
func (a *App) waitForDestination(ctx context.Context, p core.Protection) (core.Protection, error) {
	from, to := p.Primary, p.Destination
	if to == "" {
		return p, nil
	}
	fmt.Fprintf(a.ErrOut, "%s: copying %s from %s to %s\n", p.Domain, p.Mode.Copies(), from, to)
	for q := a.guest(p.Domain); p.Destination != ""; {
		now, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			return p, apiv1.Failure(apiv1.CodeFailed,
				"the guest will move when the copy completes; run hamgr status to follow it",
				"%s is still being copied to %s", p.Domain, to)
		case err != nil:
			return p, err
		}
		p = now.Protection
	}
	if p.Primary != to && p.Backup != to {
		return p, apiv1.Failure(apiv1.CodeRefused, seeEvents, "%s was not moved and is %s on %s: %s",
			p.Domain, p.Phase, p.Primary, cmp.Or(p.Refused[to], to+" rejected it"))
	}
	return p, nil
}

// whyStays says who could not take a guest, or that its primary could not hand it over.
func whyStays(p core.Protection) string {
	for node, why := range p.Refused {
		return fmt.Sprintf("%s rejected it: %s", node, why)
	}
	return "the handover failed; use hamgr failover --now to fail over without a handover"
}

// waitUntilMoved waits until the domain runs elsewhere.
func (a *App) waitUntilMoved(ctx context.Context, p core.Protection) (core.Protection, error) {
	from := p.Primary
	if !p.Moving { // decided already: p is about the new owner
		from = p.Former
	}
	if p.ColdStart { // it is started where it ran last
		from = ""
	}
	for q := a.guest(p.Domain); ; {
		switch {
		case p.Phase == core.Lost:
			return p, apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s was lost: %s", p.Domain, p.Reason)
		case p.Phase == core.Off:
			return p, apiv1.Failure(apiv1.CodeFailed, seeEvents, "%s is off: %s", p.Domain, p.Reason)
		case p.Primary != from && p.Phase != core.Recovering:
			return p, nil
		case p.Primary == from && !p.Moving:
			return p, apiv1.Failure(apiv1.CodeRefused, seeEvents, "%s stays on %s: %s", p.Domain, from, whyStays(p))
		}
		now, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			return p, apiv1.Failure(apiv1.CodeFailed, seeEvents,
				"%s has not moved yet: it is %s on %s", p.Domain, p.Phase, p.Primary)
		case err != nil:
			return p, err
		}
		p = now.Protection
	}
}
