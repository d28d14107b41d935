package guest

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/core"
)

// runSteps carries out a plan. It continues after a failure, and returns the exit code of the first one. It unprotects
// no guest after a failure, because the failed step may have been meant to replace that guest.
func (a *app) runSteps(cmd *cobra.Command, steps []guestfile.Step, limit time.Duration) (status int) {
	shared := *a.App // a copy, so that the output of the steps can be redirected
	stepApp := &app{&shared}
	if a.JSON() { // only the final result is printed
		stepApp.Out = io.Discard
	}
	var incomplete bool // a guest could not be protected or changed
	for i, step := range steps {
		if incomplete && step.Action == guestfile.Unprotect {
			steps[i].Skipped = true
			a.PrintText(func(w io.Writer) {
				fmt.Fprintf(w, "%s stays protected, because an earlier step failed\n", step.Guest)
			})
		} else if err := stepApp.runStep(cmd, step, limit); err != nil {
			steps[i].Failed, status = err.Error(), cmp.Or(status, a.Fail(err, cmd.CommandPath()))
			incomplete = incomplete || step.Action != guestfile.Unprotect
		}
		if cmd.Context().Err() != nil {
			return 1
		}
	}
	return status
}

// runStep carries out one step and prints its result. limit is how long it waits for an initial sync.
func (a *app) runStep(cmd *cobra.Command, step guestfile.Step, limit time.Duration) (err error) {
	ctx, done := cmd.Context(), step.Guest+" is no longer protected"
	switch step.Action {
	case guestfile.Protect:
		return a.protectOne(cmd, step.ProtectRequest(), waitOptions{wait: true, timeout: limit})
	case guestfile.Unprotect:
		_, err = a.Client().Unprotect(ctx, step.Guest, false)
	default:
		var p core.Protection
		q := step.ChangeRequest()
		p, err = a.Client().Change(ctx, step.Guest, q, false)
		if err == nil && q.Mode != "" {
			_, err = a.waitForMode(ctx, p, q.Mode, modeTimeout)
		}
		done = step.Guest + ": options updated"
	}
	if err == nil {
		a.PrintText(func(w io.Writer) { fmt.Fprintln(w, done) })
	}
	return err
}
