package move

import (
	"fmt"
	"io"
	"slices"

	"github.com/hamgr/hamgr/cmd/internal/command"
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
