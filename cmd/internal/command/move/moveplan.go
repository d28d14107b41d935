package move

import (
	"context"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// movePlan is the output of a dry run.
type movePlan struct {
	core.GuestPlan
	LeftBehind []apiv1.LeftBehind `json:"left_behind,omitempty"`
}

// printMovePlan is the dry run of a move.
func (a *app) printMovePlan(ctx context.Context, w apiv1.Work, left []apiv1.LeftBehind) error {
	plans, err := a.askForPlan(ctx, w)
	if err != nil {
		return err
	}
	result := []movePlan{}
	for _, p := range plans {
		result = append(result, movePlan{p, left})
	}
	return a.Print(result, func(w io.Writer) { showPlans(w, plans) })
}

// confirmMove prints the plan of a move, asks about any harm beyond allowed, and returns the user's consent.
func (a *app) confirmMove(cmd *cobra.Command, w apiv1.Work, allowed core.Harm, style flagStyle) (*core.Consent, error) {
	flags := allowance{flags: style}
	if allowed.Reboot {
		flags.reboot = []string{w.Move}
	}
	if allowed.NoReplica {
		flags.noReplica = []string{w.Move}
	}

	plans, noPlan := a.askForPlan(cmd.Context(), w)
	// If the guest has to stay, the error of the move request says why.
	plans = slices.DeleteFunc(plans, func(p core.GuestPlan) bool { return p.Stays != "" })
	showPlans(a.ErrOut, plans)
	if noPlan != nil {
		a.Warnf("%v", noPlan)
	}

	return flags.consentTo(plans), flags.confirm(cmd, plans, "")
}
