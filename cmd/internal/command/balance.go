package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// balanceResult is the JSON output of hamgr balance.
type balanceResult struct {
	Moves  []core.PlannedMove `json:"moves"`
	Moved  []string           `json:"moved"`
	Failed []failedMove       `json:"failed,omitempty"`
	DryRun bool               `json:"dry_run,omitempty"`
}

// failedMove is a move of the plan that did not complete.
type failedMove struct {
	Domain string `json:"domain"`
	Error  string `json:"error"`
}

// balanceOptions apply to each move of hamgr balance.
type balanceOptions struct {
	limit  time.Duration
	noSeed bool
}

func (a *App) balance() *cobra.Command {
	out := balanceResult{Moved: []string{}}
	var options balanceOptions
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
			moves := slices.DeleteFunc(slices.Clone(out.Moves), func(m core.PlannedMove) bool {
				return m.Obstacle != ""
			})
			if len(moves) == 0 || out.DryRun {
				return a.finish(out, 0)
			}
			err = Confirm(cmd, "Each guest is unprotected while its memory is copied, before and after its move.")
			if err != nil {
				return err
			}
			status := a.runBalance(cmd, moves, options, &out)
			return a.finish(out, status)
		},
	}
	c.Flags().BoolVar(&out.DryRun, "dry-run", false, "only show what would move")
	addNoSeedFlag(c, &options.noSeed)
	c.Flags().DurationVar(&options.limit, "timeout", 2*syncTimeout,
		"how long to wait for each guest; the default restarts while a copy runs")
	return WithYesFlag(c)
}

// runBalance moves the guests one at a time and returns the exit status. It continues after a guest that could not
// move, unless that guest is left without a replica: the next move would put a second guest at risk.
func (a *App) runBalance(cmd *cobra.Command, moves []core.PlannedMove, o balanceOptions, out *balanceResult) int {
	status := 0
	for _, move := range moves {
		protected, err := a.tryMove(cmd.Context(), move, o, len(out.Failed) > 0)
		if err == nil {
			out.Moved = append(out.Moved, move.Domain)
			a.printText(func(w io.Writer) { fmt.Fprintf(w, "%s runs on %s, and is protected\n", move.Domain, move.To) })
			continue
		}
		out.Failed = append(out.Failed, failedMove{move.Domain, apiv1.AsError(err).Message})
		status = a.fail(err, cmd.CommandPath())
		if !protected {
			fmt.Fprintf(a.ErrOut, "stopped, because %s is not known to be protected\n", move.Domain)
			break
		}
	}
	return status
}

// tryMove moves one guest. Even if the move fails, it reports whether the guest is protected afterwards, wherever it
// runs. With recheck, it first checks that the move is still possible.
func (a *App) tryMove(ctx context.Context, move core.PlannedMove, o balanceOptions, recheck bool) (bool, error) {
	ctx, cancel := a.withCopyTimeout(ctx, move.Domain, o.limit, nil)
	defer cancel()
	var err error
	if recheck {
		err = a.recheckMove(ctx, move)
	}
	if err == nil {
		err = a.moveToPreferred(ctx, move, o.noSeed)
	}
	return err == nil || a.awaitProtected(ctx, move.Domain) == nil, err
}

// recheckMove checks a move again after an earlier one has failed. The plan assumed that the other guest would make
// room, or leave the host to another member of its anti-affinity group.
func (a *App) recheckMove(ctx context.Context, move core.PlannedMove) error {
	moves, err := a.planBalance(ctx, []string{move.Domain})
	if err == nil && len(moves) > 0 && moves[0].Obstacle != "" {
		return apiv1.Failure(apiv1.CodeRefused, "", "%s stays on %s: %s", move.Domain, move.From, moves[0].Obstacle)
	}
	return err
}

func showMoves(w io.Writer, moves []core.PlannedMove) {
	if len(moves) == 0 {
		fmt.Fprintln(w, "all guests are on their preferred hosts")
		return
	}
	var rows [][]string
	for _, move := range moves {
		plan := "moves"
		if move.Obstacle != "" {
			plan = "stays: " + move.Obstacle
		} else if move.Reboots {
			plan = "moves, or is rebooted there if QEMU cannot migrate it"
		}
		rows = append(rows, []string{move.Domain, move.From, move.To, plan})
	}
	Table(w, "GUEST\tHOST\tPREFERRED\tPLAN", rows)
}

// moveToPreferred moves a guest to its preferred host, and waits until it is protected again.
func (a *App) moveToPreferred(ctx context.Context, move core.PlannedMove, noSeed bool) error {
	if err := a.runFailover(ctx, move.Domain, apiv1.FailoverRequest{To: move.To, NoSeed: noSeed}); err != nil {
		return err
	}
	err := a.awaitProtected(ctx, move.Domain)
	if ctx.Err() != nil {
		return apiv1.Failure(apiv1.CodeFailed, "see hamgr status",
			"%s runs on %s, and has no new replica yet", move.Domain, move.To)
	}
	return err
}

// awaitProtected waits until a guest is off, or has a replica and is not moving.
func (a *App) awaitProtected(ctx context.Context, guest string) error {
	for w := a.watchGuest(guest); ; {
		now, err := w.next(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case now.Phase == core.Lost:
			return apiv1.Failure(apiv1.CodeFailed, "see hamgr events", "%s was lost: %s", guest, now.Reason)
		case now.Phase == core.Off, now.Phase == core.Protected && !now.Moving:
			return nil
		}
	}
}
