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
)

// balanced is what hamgr balance has done, or would do.
type balanced struct {
	Moves  []core.Homecoming `json:"moves"`
	Moved  []string          `json:"moved"`
	DryRun bool              `json:"dry_run,omitempty"`
}

func (a *App) balance() *cobra.Command {
	out := balanced{Moved: []string{}}
	var limit time.Duration
	c := &cobra.Command{
		Use: "balance [<guest> ...]", GroupID: "Guests", Short: "Move guests back to their home hosts",
		Long: `Show which guests are away from home, and move them back one after another. It stops when a guest is not protected again.

A guest's home is the host that hamgr protect --prefer names. Otherwise it is where the guest was protected, or where hamgr move has
brought it last. A drain, a reboot and a failover do not change it.`,
		Example: "  hamgr balance --dry-run\n  hamgr balance\n  hamgr balance web1", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if out.Moves, err = a.homecomings(cmd.Context(), args); err != nil {
				return err
			}
			a.tell(func(w io.Writer) { showMoves(w, out.Moves) })
			moves := slices.DeleteFunc(slices.Clone(out.Moves), func(h core.Homecoming) bool { return h.Stays != "" })
			if len(moves) == 0 || out.DryRun {
				return a.finish(out, 0)
			}
			if err := Confirm(cmd, "A guest has no other replica while one is copied to its home."); err != nil {
				return err
			}
			for _, h := range moves {
				if err := a.bringHome(cmd.Context(), h, limit); err != nil {
					return a.finish(out, a.fail(err, cmd.CommandPath()))
				}
				out.Moved = append(out.Moved, h.Domain)
				a.tell(func(w io.Writer) { fmt.Fprintf(w, "%s runs on %s, and is protected\n", h.Domain, h.To) })
			}
			return a.finish(out, 0)
		},
	}
	c.Flags().BoolVar(&out.DryRun, "dry-run", false, "only show what would move")
	c.Flags().DurationVar(&limit, "timeout", 2*copyLimit, "how long to wait for each guest")
	return Confirmed(c)
}

// homecomings are those of the named guests, or of all.
func (a *App) homecomings(ctx context.Context, names []string) ([]core.Homecoming, error) {
	s, err := a.Client().Status(ctx)
	if err = cmp.Or(err, s.Known()); err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, err := s.Guest(name); err != nil {
			return nil, err
		}
	}
	var guests []core.Protection
	for _, p := range s.Protections {
		if len(names) > 0 && !slices.Contains(names, p.Domain) {
			p.Prefer, p.Home = "", ""
		}
		guests = append(guests, p.Protection)
	}
	return core.Balance(guests, func(host string) bool {
		return slices.ContainsFunc(s.Nodes, func(n client.NodeStatus) bool { return n.Name == host && n.State == "alive" && n.Usable() })
	}), nil
}

func showMoves(w io.Writer, moves []core.Homecoming) {
	if len(moves) == 0 {
		fmt.Fprintln(w, "all guests are at home")
		return
	}
	var rows [][]string
	for _, h := range moves {
		plan := map[bool]string{false: "moves", true: "moves, or is rebooted there if QEMU cannot migrate it"}[h.Reboots]
		if h.Stays != "" {
			plan = "stays: " + h.Stays
		}
		rows = append(rows, []string{h.Domain, h.From, h.To, plan})
	}
	Table(w, "GUEST\tHOST\tHOME\tPLAN", rows)
}

// bringHome returns when the guest runs there and has a replica again.
func (a *App) bringHome(ctx context.Context, h core.Homecoming, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var p core.Protection
	if err := a.Client().Do(ctx, http.MethodPost, protectionPath(h.Domain)+"/failover", client.FailoverRequest{To: h.To}, &p); err != nil {
		return err
	}
	if _, err := a.waitUntilThere(ctx, p); err != nil {
		return err
	}
	for q := a.guest(h.Domain); ; {
		now, err := q.next(ctx)
		if ctx.Err() != nil {
			return client.Failure(client.CodeFailed, "see hamgr status", "%s runs on %s, and has no new replica yet", h.Domain, h.To)
		}
		if err != nil || now.Phase == core.Protected {
			return err
		}
	}
}
