package move

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// printMovePlan is the dry run of a move.
func (a *app) printMovePlan(
	ctx context.Context, s apiv1.Status, p apiv1.ProtectionStatus, q apiv1.FailoverRequest,
) error {
	plans, err := a.askForPlan(ctx, apiv1.Work{Move: p.Domain, To: q.To, NoSeed: q.NoSeed})
	if errors.Is(err, errNoPlanner) {
		a.Warnf("%v, so this is an estimate", err)
		plans = []core.GuestPlan{estimateMove(s, p, q)}
	} else if err != nil {
		return err
	}
	return a.Print(plans, func(w io.Writer) { showPlans(w, plans) })
}

// confirmMove prints the plan of a move, asks about any harm beyond allowed, and returns the user's consent.
func (a *app) confirmMove(cmd *cobra.Command, s apiv1.Status, w apiv1.Work, allowed core.Harm) (*core.Consent, error) {
	var flags allowance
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
	a.warnAboutLimits(s, noPlan)

	questions := flags.questions(plans, core.Harm{Reboot: true, NoReplica: true})
	if len(plans) == 0 {
		questions = flags.unknownReboots(s, func(p core.Protection) bool { return p.Domain == w.Move })
	}
	return flags.consentTo(s, plans), confirmHarm(cmd, questions, "")
}
