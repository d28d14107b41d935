package move

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Steps offers the work of hamgr move, stop and start to commands that consist of several steps.
type Steps struct{ *app }

// NewSteps returns the steps for a command of another package.
func NewSteps(a *command.App) Steps { return Steps{&app{a}} }

// StopGuest shuts a guest down, and waits until it is off.
func (a Steps) StopGuest(ctx context.Context, guest string, force bool, limit time.Duration) error {
	o := powerOptions{action: "stop", force: force}
	o.wait, o.timeout = true, limit
	_, err := a.requestPower(ctx, guest, o)
	return err
}

// GuestDefinition returns the domain XML of a running guest, from whichever host runs it.
func (a Steps) GuestDefinition(ctx context.Context, guest string) (xml string, err error) {
	err = a.Client().Do(ctx, http.MethodGet, command.ProtectionPath(guest)+"/definition", nil, &xml)
	return xml, err
}

// StartGuest starts a guest that is off, and waits until it is protected.
func (a Steps) StartGuest(ctx context.Context, guest string, limit time.Duration) error {
	ctx, cancel := a.WithCopyTimeout(ctx, guest, limit, nil)
	defer cancel()
	if err := a.runFailover(ctx, guest, apiv1.FailoverRequest{}); err != nil {
		return err
	}
	return a.WaitProtected(ctx, guest, limit)
}

// Visit is a move that another command needs. It keeps the guest's preferred host.
type Visit struct {
	Guest, To string
	Limit     time.Duration

	plans []core.GuestPlan
}

// PlanVisit prints what the move would do to the guest, or returns why it cannot move. It first waits for a replica that
// is being made, as just after a failover.
func (a Steps) PlanVisit(ctx context.Context, v *Visit) error {
	copying, cancel := a.WithCopyTimeout(ctx, v.Guest, v.Limit, nil)
	defer cancel()
	p, err := a.GuestStatus(ctx, v.Guest)
	if err != nil {
		return err
	}
	if !p.Alone.After(time.Now()) {
		if p.Phase == core.Solo || p.Phase == core.Syncing {
			fmt.Fprintf(a.ErrOut, "waiting until %s has a replica, which it needs for the move\n", v.Guest)
		}
		if err = a.awaitProtected(copying, v.Guest); err != nil && copying.Err() != nil && ctx.Err() == nil {
			err = apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(v.Guest), "%s cannot move, because it has no replica yet", v.Guest)
		}
		if err != nil {
			return err
		}
	}

	if v.plans, err = a.askForPlan(ctx, apiv1.Work{Move: v.Guest, To: v.To}); err != nil {
		return err
	}
	for _, plan := range v.plans {
		if plan.Stays != "" {
			return apiv1.Failure(apiv1.CodeRefused, command.SeeExplain(v.Guest), "%s cannot move to %s: %s", v.Guest, v.To, plan.Stays)
		}
	}
	showPlans(a.ErrOut, v.plans)
	return nil
}

// Confirm asks the question, unless that is empty, together with any about the move.
func (v Visit) Confirm(cmd *cobra.Command, question string) error {
	return allowance{}.confirm(cmd, v.plans, question)
}

// Visit carries out the planned move, and waits until the guest is off or protected there.
func (a Steps) Visit(ctx context.Context, v Visit) error {
	ctx, cancel := a.WithCopyTimeout(ctx, v.Guest, v.Limit, nil)
	defer cancel()
	off := slices.ContainsFunc(v.plans, func(p core.GuestPlan) bool { return p.Off })
	move := core.PlannedMove{Domain: v.Guest, To: v.To, Off: off}
	return a.moveToPreferred(ctx, move, balanceOptions{consent: allowance{}.consentTo(v.plans)})
}
