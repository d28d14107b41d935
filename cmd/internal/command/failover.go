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

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) failover() *cobra.Command {
	var q client.FailoverRequest
	c := a.relocation(&q, &cobra.Command{
		Use: "failover <guest>", GroupID: "When something is wrong", Short: "Fail a guest over to its backup", Args: cobra.ExactArgs(1),
		Long: `Fail a guest over to its backup. With --now the backup takes over from the last checkpoint, whatever the primary does: for a host that
does not answer. Without --now it does the same as hamgr move, or as hamgr start for a lost guest.`,
		Example: "  hamgr failover web1 --now",
		PreRunE: func(cmd *cobra.Command, args []string) error { return confirmLoss(cmd, args[0], q) },
	})
	c.Flags().BoolVar(&q.Now, "now", false, "from the last checkpoint, without its primary's help")
	c.Flags().BoolVar(&q.LoseNewer, "lose-newer-writes", false, "as of hamgr start")
	_ = c.Flags().MarkHidden("lose-newer-writes")
	return c
}

func (a *App) move() *cobra.Command {
	var q client.FailoverRequest
	c := a.relocation(&q, &cobra.Command{
		Use: "move <guest> [<host>]", GroupID: "Guests", Short: "Move a guest to another host while it runs", Args: cobra.RangeArgs(1, 2),
		Long: `Move a guest to its backup while it runs. Its host hands it over at a checkpoint, so no packet and no state is lost.

If you name another host, that gets the replica first. The guest has no other one during this copy.`,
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
			case len(args) > 1 && args[1] != p.Backup && !slices.ContainsFunc(s.Nodes, func(n client.NodeStatus) bool { return n.Name == args[1] }):
				return client.Failure(client.CodeNotFound, "hamgr node list has the names", "there is no host %q", args[1])
			case p.Phase == core.Lost:
				return client.Failure(client.CodeConflict, "hamgr start "+name+" starts it", "%s is lost, and does not run", p.Domain)
			case p.Phase == core.Off:
				return client.Failure(client.CodeConflict, "hamgr start "+name+" starts it", "%s is off, and only a guest that runs can move", p.Domain)
			case len(args) > 1 && args[1] != p.Backup:
				if slices.ContainsFunc(s.Nodes, func(n client.NodeStatus) bool { return n.Level() < core.Since["Request.to"] }) { // it would move the guest to its backup
					return client.Failure(client.CodeConflict, "upgrade hamgr on all hosts first", "%s cannot move to %s: it runs on %s, and its replica is on %s", p.Domain, args[1], p.Primary, cmp.Or(p.Backup, "no host"))
				}
				q.To = args[1]
			}
			if p.Mode == core.ModeRestart {
				return Confirm(cmd, "%s is rebooted on %s if QEMU cannot migrate it while it runs.", p.Domain, cmp.Or(q.To, p.Backup))
			}
			return nil
		},
	})
	c.Flags().Bool("keep-home", false, "do not make that host its home, to which hamgr balance moves it")
	return c
}

func (a *App) start() *cobra.Command {
	var q client.FailoverRequest
	c := a.relocation(&q, &cobra.Command{
		Use: "start <guest>", GroupID: "Guests", Short: "Start a guest that is off or lost, from its newest copy", Args: cobra.ExactArgs(1),
		Long: `Start a guest that is off. If its host is down, it is booted on its backup, with every write. Switch that host off before.

Start a lost guest on the host that has its newest copy. If that host does not answer, the guest is not started, and the error names the
host.

Another host may have a stale copy of its disks: hamgr status says so. With --lose-newer-writes the guest is booted from that copy. It lacks
every write since then, also those that the guest had acknowledged. Switch its last host off before.`,
		Example: "  hamgr start web1\n  hamgr start web1 --lose-newer-writes",
		PreRunE: func(cmd *cobra.Command, args []string) error {
			p, err := a.find(cmd.Context(), args[0])
			if err == nil && p.Phase == core.Off && !q.LoseNewer {
				return a.confirmElsewhere(cmd, p.Protection)
			}
			if err == nil && p.Phase != core.Lost && !q.LoseNewer { // after a power cut it takes some seconds until it counts as lost
				err = client.Failure(client.CodeConflict, "see hamgr explain "+shell.Arg(p.Domain), "%s is not lost: it is %s on %s", p.Domain, p.Phase, p.Primary)
			}
			if err != nil {
				return err
			}
			return confirmLoss(cmd, p.Domain, q)
		},
	})
	c.Flags().BoolVar(&q.LoseNewer, "lose-newer-writes", false, "boot it from a stale copy of its disks, without the writes since then")
	return c
}

// confirmElsewhere asks before a guest that is off is booted on its backup: hamgr cannot tell a dead host from one that is cut off.
func (a *App) confirmElsewhere(cmd *cobra.Command, p core.Protection) error {
	nodes, err := a.Client().Nodes(cmd.Context())
	silent := slices.ContainsFunc(nodes, func(n client.NodeStatus) bool { return n.Name == p.Primary && n.State == "silent" })
	if err != nil || !silent || !p.Spare.Complete {
		return err
	}
	return Confirm(cmd, "%s does not answer, so %s is booted on %s. Nobody must have started it on %[1]s since.", p.Primary, p.Domain, p.Spare.Node)
}

// confirmLoss is for requests after which the guest lacks something.
func confirmLoss(cmd *cobra.Command, guest string, q client.FailoverRequest) error {
	switch {
	case q.LoseNewer:
		return Confirm(cmd, "%s is booted from a stale copy of its disks, without the writes since then. Its last host must be switched off.", guest)
	case q.Now:
		return Confirm(cmd, "%s loses what it has computed since its last checkpoint.", guest)
	}
	return nil
}

// relocation is what failover, move and start have in common: they wait until the guest runs on another host, or again.
func (a *App) relocation(q *client.FailoverRequest, c *cobra.Command) *cobra.Command {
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
	c.Flags().DurationVar(&limit, "timeout", 30*time.Second, "how long to wait until it runs there; 10m more if that host needs a replica first")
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
			return p, client.Failure(client.CodeFailed, "it moves when the copy is complete; see hamgr status", "%s has no replica of %s yet", to, p.Domain)
		case err != nil:
			return p, err
		}
		p = now.Protection
	}
	if p.Primary != to && p.Backup != to {
		return p, client.Failure(client.CodeRefused, "see hamgr events", "%s is %s on %s: %s", p.Domain, p.Phase, p.Primary, cmp.Or(p.Refused[to], to+" could not take it"))
	}
	return p, nil
}

// whyStays says who could not take a guest, or that its primary could not hand it over.
func whyStays(p core.Protection) string {
	for node, why := range p.Refused {
		return fmt.Sprintf(", %s could not take it: %s", node, why)
	}
	return "; its host could not hand it over, and hamgr failover --now does not wait for it"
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
			return p, client.Failure(client.CodeFailed, "see hamgr events", "%s was lost: %s", p.Domain, p.Reason)
		case p.Phase == core.Off:
			return p, client.Failure(client.CodeFailed, "see hamgr events", "%s is off: %s", p.Domain, p.Reason)
		case p.Primary != from && p.Phase != core.Recovering:
			return p, nil
		case p.Primary == from && !p.Moving:
			return p, client.Failure(client.CodeRefused, "see hamgr events", "%s stays on %s%s", p.Domain, from, whyStays(p))
		}
		now, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			return p, client.Failure(client.CodeFailed, "see hamgr events", "%s is not on another host yet: %s on %s", p.Domain, p.Phase, p.Primary)
		case err != nil:
			return p, err
		}
		p = now.Protection
	}
}
