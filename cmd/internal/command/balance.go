package command

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// balanceResult is the JSON output of hamgr balance.
type balanceResult struct {
	Moves  []core.Homecoming `json:"moves"`
	Moved  []string          `json:"moved"`
	Failed []failedMove      `json:"failed,omitempty"`
	DryRun bool              `json:"dry_run,omitempty"`
}

// failedMove is a move of the plan that did not complete.
type failedMove struct {
	Domain string `json:"domain"`
	Error  string `json:"error"`
}

func (a *App) balance() *cobra.Command {
	out := balanceResult{Moved: []string{}}
	var limit time.Duration
	c := &cobra.Command{
		Use: "balance [<guest> ...]", GroupID: "Guests", Short: "Move guests back to their preferred hosts",
		Long: `Move guests back to their preferred hosts, one at a time.

The whole plan is checked against the hosts first. A guest stays where it is if its preferred host cannot run it or
has too little memory. If a move fails, the command continues with the next guest and exits with an error at the
end. It stops early only if a guest is left without a replica.

The preferred host is set with hamgr protect --prefer. By default it is the host on which the guest was protected,
or the target of its last hamgr move. Drains, reboots and failovers do not change it.`,
		Example: `  hamgr balance --dry-run
  hamgr balance
  hamgr balance web1`,
		ValidArgsFunction: a.completeOneProtected,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if out.Moves, err = a.planBalance(cmd.Context(), args); err != nil {
				return err
			}
			a.printText(func(w io.Writer) { showMoves(w, out.Moves) })
			moves := slices.DeleteFunc(slices.Clone(out.Moves), func(h core.Homecoming) bool { return h.Stays != "" })
			if len(moves) == 0 || out.DryRun {
				return a.finish(out, 0)
			}
			err = Confirm(cmd, "Each guest is unprotected while its replica is copied to its preferred host.")
			if err != nil {
				return err
			}
			status := a.runBalance(cmd, moves, limit, &out)
			return a.finish(out, status)
		},
	}
	c.Flags().BoolVar(&out.DryRun, "dry-run", false, "only show what would move")
	c.Flags().DurationVar(&limit, "timeout", 2*syncTimeout, "how long to wait for each guest")
	return Confirmed(c)
}

// runBalance moves the guests one at a time and returns the exit status. It continues after a guest that could not
// move, unless that guest is left without a replica: the next move would put a second guest at risk.
func (a *App) runBalance(cmd *cobra.Command, moves []core.Homecoming, limit time.Duration, out *balanceResult) int {
	status := 0
	for _, h := range moves {
		protected, err := a.tryMove(cmd.Context(), h, limit, len(out.Failed) > 0)
		if err == nil {
			out.Moved = append(out.Moved, h.Domain)
			a.printText(func(w io.Writer) { fmt.Fprintf(w, "%s runs on %s, and is protected\n", h.Domain, h.To) })
			continue
		}
		out.Failed = append(out.Failed, failedMove{h.Domain, apiv1.AsError(err).Message})
		status = a.fail(err, cmd.CommandPath())
		if !protected {
			fmt.Fprintf(a.ErrOut, "stopped, because %s is not known to be protected\n", h.Domain)
			break
		}
	}
	return status
}

// tryMove moves one guest, and reports whether the guest is protected afterwards, wherever it runs.
func (a *App) tryMove(ctx context.Context, h core.Homecoming, limit time.Duration, recheck bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var err error
	if recheck {
		err = a.recheckMove(ctx, h)
	}
	if err == nil {
		err = a.moveToPreferred(ctx, h)
	}
	return err == nil || a.awaitProtected(ctx, h.Domain) == nil, err
}

// recheckMove checks a move again after an earlier one has failed. The plan assumed that the other guest would make
// room, or leave the host to another member of its anti-affinity group.
func (a *App) recheckMove(ctx context.Context, h core.Homecoming) error {
	moves, err := a.planBalance(ctx, []string{h.Domain})
	if err == nil && len(moves) > 0 && moves[0].Stays != "" {
		return apiv1.Failure(apiv1.CodeRefused, "", "%s stays on %s: %s", h.Domain, h.From, moves[0].Stays)
	}
	return err
}

func showMoves(w io.Writer, moves []core.Homecoming) {
	if len(moves) == 0 {
		fmt.Fprintln(w, "all guests are on their preferred hosts")
		return
	}
	var rows [][]string
	for _, h := range moves {
		plan := "moves"
		if h.Stays != "" {
			plan = "stays: " + h.Stays
		} else if h.Reboots {
			plan = "moves, or is rebooted there if QEMU cannot migrate it"
		}
		rows = append(rows, []string{h.Domain, h.From, h.To, plan})
	}
	Table(w, "GUEST\tHOST\tPREFERRED\tPLAN", rows)
}

// moveToPreferred moves a guest to its preferred host, and waits until it is protected again.
func (a *App) moveToPreferred(ctx context.Context, h core.Homecoming) error {
	var p core.Protection
	q := apiv1.FailoverRequest{To: h.To}
	if err := a.Client().Do(ctx, http.MethodPost, protectionPath(h.Domain)+"/failover", q, &p); err != nil {
		return err
	}
	if _, err := a.waitUntilRunning(ctx, p); err != nil {
		return err
	}
	err := a.awaitProtected(ctx, h.Domain)
	if ctx.Err() != nil {
		return apiv1.Failure(apiv1.CodeFailed, "see hamgr status",
			"%s runs on %s, and has no new replica yet", h.Domain, h.To)
	}
	return err
}

// awaitProtected waits until a guest has a replica and is not moving.
func (a *App) awaitProtected(ctx context.Context, guest string) error {
	for q := a.watchGuest(guest); ; {
		now, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return err
		case now.Phase == core.Lost:
			return apiv1.Failure(apiv1.CodeFailed, "see hamgr events", "%s was lost: %s", guest, now.Reason)
		case now.Phase == core.Off, now.Phase == core.Protected && !now.Moving:
			return nil
		}
	}
}
