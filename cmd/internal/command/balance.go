package command

import (
	"context"
	"errors"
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
	Plan   []core.GuestPlan   `json:"plan,omitempty"` // the leader's prediction for each of Moves
}

// failedMove is a move of the plan that did not complete.
type failedMove struct {
	Domain string `json:"domain"`
	Error  string `json:"error"`
}

// balanceOptions apply to each move of hamgr balance.
type balanceOptions struct {
	limit   time.Duration
	noSeed  bool
	consent *core.Consent // to the plan that the user has seen
}

func (a *App) balance() *cobra.Command {
	out := balanceResult{Moved: []string{}}
	var options balanceOptions
	c := &cobra.Command{
		Use: "balance [<guest> ...]", Short: "Move guests back to their preferred hosts",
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
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.loadedStatus(cmd.Context())
			if err != nil {
				return err
			}
			if out.Moves, out.Plan, err = a.planBalance(cmd.Context(), s, args, options); err != nil {
				return err
			}
			a.printText(func(w io.Writer) { showMoves(w, out) })
			moves := slices.DeleteFunc(slices.Clone(out.Moves), func(m core.PlannedMove) bool {
				return m.Obstacle != ""
			})
			if len(moves) == 0 || out.DryRun {
				return a.finish(out, 0)
			}

			a.warnAboutLimits(s, nil)
			questions := allowance{}.questions(out.Plan, core.Harm{Reboot: true, NoReplica: true})
			err = confirmHarm(cmd, questions, "Each guest is unprotected while its memory is copied, before and after its move.")
			if err != nil {
				return err
			}
			options.consent = allowance{}.consentTo(s, out.Plan)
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

// planBalance returns a move for each of the named guests, or of all guests, that is not on its preferred host.
func (a *App) planBalance(
	ctx context.Context, s apiv1.Status, names []string, o balanceOptions,
) ([]core.PlannedMove, []core.GuestPlan, error) {
	if s.Stale != nil {
		return nil, nil, apiv1.Failure(apiv1.CodeUnreachable, "guests can only move while there is a leader",
			"%s", s.Stale.Reason)
	}
	for _, name := range names {
		if _, err := s.Guest(name); err != nil {
			return nil, nil, err
		}
	}

	plans, err := a.askForPlan(ctx, apiv1.Work{Balance: true, Guests: names, NoSeed: o.noSeed})
	if errors.Is(err, errNoPlanner) {
		moves, err := a.estimateBalance(ctx, s, names)
		return moves, nil, err
	}
	if err != nil {
		return nil, nil, err
	}
	moves := []core.PlannedMove{}
	for _, p := range plans {
		moves = append(moves, core.PlannedMove{
			Domain: p.Domain, From: p.From, To: p.To, Reboots: p.Reboot != "", Obstacle: p.Stays,
		})
	}
	return moves, plans, nil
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
		err = a.recheckMove(ctx, move, o)
	}
	if err == nil {
		err = a.moveToPreferred(ctx, move, o)
	}
	return err == nil || a.awaitProtected(ctx, move.Domain) == nil, err
}

// recheckMove checks a move again after an earlier one has failed. The plan assumed that the other guest would make
// room, or leave the host to another member of its anti-affinity group.
func (a *App) recheckMove(ctx context.Context, move core.PlannedMove, o balanceOptions) error {
	s, err := a.loadedStatus(ctx)
	if err != nil {
		return err
	}
	moves, _, err := a.planBalance(ctx, s, []string{move.Domain}, o)
	if err == nil && len(moves) > 0 && moves[0].Obstacle != "" {
		return apiv1.Failure(apiv1.CodeRefused, "", "%s stays on %s: %s", move.Domain, move.From, moves[0].Obstacle)
	}
	return err
}

func showMoves(w io.Writer, r balanceResult) {
	if len(r.Moves) == 0 {
		fmt.Fprintln(w, "all guests are on their preferred hosts")
		return
	}
	var rows [][]string
	for _, move := range r.Moves {
		plan := "moves"
		if move.Obstacle != "" {
			plan = "stays: " + move.Obstacle
		} else if move.Reboots {
			plan = "moves, and may be rebooted"
		}
		rows = append(rows, []string{move.Domain, move.From, move.To, plan})
	}
	Table(w, "GUEST\tHOST\tPREFERRED\tPLAN", rows)
	showPlans(w, slices.DeleteFunc(slices.Clone(r.Plan), func(p core.GuestPlan) bool { return p.Stays != "" }))
}

// moveToPreferred moves a guest to its preferred host, and waits until it is protected again.
func (a *App) moveToPreferred(ctx context.Context, move core.PlannedMove, o balanceOptions) error {
	q := apiv1.FailoverRequest{To: move.To, NoSeed: o.noSeed}
	if o.consent != nil {
		q.Consent = &core.Consent{All: o.consent.For(move.Domain)}
	}
	if err := a.runFailover(ctx, move.Domain, q); err != nil {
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
	cause := func(apiv1.Guest) error { return context.Cause(ctx) }
	_, err := a.watchGuest(guest).until(ctx, cause, func(p apiv1.Guest) (bool, error) {
		if p.Phase == core.Lost {
			return true, apiv1.Failure(apiv1.CodeFailed, "see hamgr events", "%s was lost: %s", guest, p.Reason)
		}
		return p.Phase == core.Off || p.Phase == core.Protected && !p.Moving, nil
	})
	return err
}
