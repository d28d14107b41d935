package move

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// balanceOptions apply to each move of hamgr balance.
type balanceOptions struct {
	limit   time.Duration
	noSeed  bool
	consent *core.Consent // to the plan that the user has seen
}

func (a *app) balance() *cobra.Command {
	out := balanceResult{Moved: []string{}}
	var options balanceOptions
	c := &cobra.Command{
		Use: "balance [<guest> ...]", Short: "Move guests back to their preferred hosts",
		Long: `Move guests back to their preferred hosts, one at a time. That is the host on which a guest was
protected, the target of its last hamgr move, or its --prefer option. Drains and failovers do not change it.

A guest stays if that host cannot run it. If a move fails, the command continues and exits with an error. It stops early
only if a guest is left without a replica. Without a terminal, a plan that reboots a guest or leaves it without a replica
needs --yes.`,
		Example: `  hamgr balance --dry-run
  hamgr balance web1`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.LoadedStatus(cmd.Context())
			if err != nil {
				return err
			}
			if out.Moves, out.Plan, err = a.planBalance(cmd.Context(), s, args, options); err != nil {
				return err
			}
			a.PrintText(func(w io.Writer) { showMoves(w, out) })
			moves := slices.DeleteFunc(slices.Clone(out.Moves), func(m core.PlannedMove) bool {
				return m.Obstacle != ""
			})
			if len(moves) == 0 || out.DryRun {
				return a.Finish(out, 0)
			}

			err = allowance{}.confirm(cmd, out.Plan, "Each guest is unprotected while its memory is copied, before and after its move.")
			if err != nil {
				return err
			}
			options.consent = allowance{}.consentTo(out.Plan)
			status := a.runBalance(cmd, moves, options, &out)
			return a.Finish(out, status)
		},
	}
	c.Flags().BoolVar(&out.DryRun, "dry-run", false, "only show what would move")
	addNoSeedFlag(c, &options.noSeed)
	c.Flags().DurationVar(&options.limit, "timeout", 2*command.SyncTimeout,
		"how long to wait for each guest; the default is extended during a sync")
	return command.WithYesFlag(c)
}

// planBalance returns a move for each of the named guests, or of all guests, that is not on its preferred host.
func (a *app) planBalance(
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
	if err != nil {
		return nil, nil, err
	}
	moves := []core.PlannedMove{}
	for _, p := range plans {
		moves = append(moves, core.PlannedMove{
			Domain: p.Domain, From: p.From, To: p.To, Reboots: p.Reboot != "", Obstacle: p.Stays, Off: p.Off,
		})
	}
	return moves, plans, nil
}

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
	command.Table(w, "GUEST\tHOST\tPREFERRED\tPLAN", rows)
	showPlans(w, slices.DeleteFunc(slices.Clone(r.Plan), func(p core.GuestPlan) bool { return p.Stays != "" }))
}
