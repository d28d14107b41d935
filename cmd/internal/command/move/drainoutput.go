package move

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// printDrainPlan is the dry run of a drain. It fails without a plan.
func (a *app) printDrainPlan(ctx context.Context, r drainResult, noPlan error) error {
	if noPlan != nil {
		return noPlan
	}

	r.DryRun = true
	a.warnAboutRemaining(ctx, &r)
	return a.Print(r, func(w io.Writer) { showDrainPlan(w, r) })
}

// confirmDrain prints the plan. It asks before any harm, and on a terminal before it drains a host that was not named.
func (a *app) confirmDrain(cmd *cobra.Command, r drainResult, allowed allowance, noPlan error) error {
	showPlans(a.ErrOut, r.Plan)
	if noPlan != nil {
		a.Warnf("%v", noPlan)
	}

	other := ""
	if cmd.Flags().NArg() == 0 {
		other = "All protected guests and replicas will be moved off " + r.Node + "."
	}
	return allowed.confirm(cmd, r.Plan, other)
}

func showDrained(w io.Writer, r drainResult, q apiv1.DrainRequest) {
	if len(r.Stopped) == 0 {
		fmt.Fprintln(w, r.Node, "is drained: no protected guests or replicas remain")
		return
	}
	advice := "see hamgr explain for each guest"
	if q.KeepStopped || q.UntilRestart {
		advice = "drain it without --keep-stopped or --until-restart"
	}
	fmt.Fprintf(w, "%s is drained, but still holds %s. Before you erase this host, %s.\n", r.Node,
		strings.Join(r.Stopped, ", "), advice)
}

func showDrainPlan(w io.Writer, r drainResult) {
	fmt.Fprintf(w, "Guests to move off %s: %s\n", r.Node, cmp.Or(strings.Join(r.Guests, ", "), "none"))
	fmt.Fprintf(w, "Replicas to rebuild elsewhere: %s\n", cmp.Or(strings.Join(r.Replicas, ", "), "none"))
	if len(r.Stopped) > 0 {
		fmt.Fprintf(w, "Staying, because the guest is not running: %s\n", strings.Join(r.Stopped, ", "))
	}
	showPlans(w, r.Plan)
	fmt.Fprintln(w, "This was a dry run. Nothing was changed.")
}

// warnAboutRemaining warns about the unprotected guests on the host, which a drain does not move, and lists them in
// r.Remaining.
func (a *app) warnAboutRemaining(ctx context.Context, r *drainResult) {
	ctx, cancel := context.WithTimeout(ctx, command.LookupTimeout)
	defer cancel()
	all, err := a.AllGuests(ctx)
	if err != nil {
		a.Warnf("cannot check for unprotected guests on %s: %v", r.Node, err)
	}
	for _, g := range all {
		if g.Node == r.Node && g.Running && !g.Protected {
			r.Remaining = append(r.Remaining, g.Domain)
		}
	}
	if len(r.Remaining) > 0 {
		a.Warnf("unprotected guests stay on %s and will stop if it shuts down: %s", r.Node,
			strings.Join(r.Remaining, ", "))
	}
}

// noteLeftBehind fills in r.LeftBehind. Most drained hosts return, so it prints only one line.
func (a *app) noteLeftBehind(ctx context.Context, r *drainResult, s apiv1.Status) {
	if !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Disks }) {
		return
	}
	r.LeftBehind = a.LeftBehind(ctx, "", r.Node)
	var guests []string
	for _, l := range r.LeftBehind {
		switch {
		case l.Domain == "":
			a.WarnAboutLeftBehind([]apiv1.LeftBehind{l})
		case len(l.Snapshots) > 0:
			guests = append(guests, l.Domain+" (with snapshots)")
		default:
			guests = append(guests, l.Domain)
		}
	}
	if len(guests) > 0 {
		fmt.Fprintln(a.ErrOut, command.SingleLine(a.WithProgramName(fmt.Sprintf(
			"The own images of %s stay on %s. If you are retiring it, hamgr node remove %[2]s --dry-run says how to bring them along.",
			strings.Join(guests, ", "), r.Node))))
	}
}
