package guest

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// changeProtected handles hamgr protect for a guest that is already protected. The options that were given change, and
// the others stay. alreadyProtected is the API's error, which may say that the guest is protected under another name.
func (a *app) changeProtected(
	cmd *cobra.Command, q apiv1.ProtectRequest, o waitOptions, alreadyProtected error,
) error {
	for _, option := range givenOptions(cmd, q) {
		if option.Fixed() && !a.repeats(cmd, q, option) {
			return apiv1.Failure(apiv1.CodeConflict,
				"omit the flag to change the other options, or run hamgr unprotect "+shell.Arg(q.Domain)+" first",
				"%v, so --%s cannot be changed", alreadyProtected, option.Flag())
		}
	}
	return a.changeOptions(cmd, q, o, alreadyProtected)
}

// repeats reports whether the command line gives a fixed option the value that the guest is known to have.
func (a *app) repeats(cmd *cobra.Command, q apiv1.ProtectRequest, option apiv1.Option) bool {
	// A request cannot tell these values from an omitted flag, so they never conflict.
	if value := cmd.Flag(option.Flag()).Value.String(); value == "" || value == "false" {
		return false
	}
	now, err := a.GuestStatus(cmd.Context(), q.Domain)
	return err == nil && !option.Conflicts(q, now.Protection)
}

// changeOptions applies the options that were given on the command line, if there are any.
func (a *app) changeOptions(cmd *cobra.Command, q apiv1.ProtectRequest, o waitOptions, alreadyProtected error) error {
	change := q.Change(givenOptions(cmd, q))
	if change == (apiv1.ChangeRequest{}) {
		p, err := a.resumeProtection(cmd.Context(), q.Domain, o, alreadyProtected)
		if err != nil {
			return err
		}
		return a.Printf(p, "%s", command.DescribeReplica(p))
	}

	p, err := a.changeWithConsent(cmd, q.Domain, change)
	if command.ExitCode(err) == command.ExitNotFound {
		return alreadyProtected
	}
	if err == nil && o.wait && change.Mode != "" {
		p, err = a.waitForMode(cmd.Context(), p, change.Mode, modeTimeout)
	}
	if err != nil {
		return err
	}
	warnOfUnbuffered(a.ErrOut, q.Domain, q.Unbuffered)
	return a.Printf(p, "%s: options updated\n", p.Domain)
}

// resumeProtection handles a repeated hamgr protect that changes no option. It ends a solo period, in which hamgr solo has
// suspended replication, and waits for a sync. It returns alreadyProtected if the guest lacks a replica for another reason.
func (a *app) resumeProtection(
	ctx context.Context, guest string, o waitOptions, alreadyProtected error,
) (core.Protection, error) {
	now, err := a.GuestStatus(ctx, guest)
	switch {
	case err != nil:
		return now.Protection, alreadyProtected
	case !now.Alone.IsZero(): // Alone is the end of the solo period.
		return a.endSolo(ctx, guest, o)
	case now.Phase != core.Protected && now.Phase != core.Syncing:
		return now.Protection, alreadyProtected
	case now.Phase == core.Syncing && o.wait:
		if err = a.WaitProtected(ctx, guest, o.timeout); err == nil {
			now, err = a.GuestStatus(ctx, guest)
		}
	}
	return now.Protection, err
}

// givenOptions returns the options on the command line. An empty --mode or --on-loss counts as omitted.
func givenOptions(cmd *cobra.Command, q apiv1.ProtectRequest) []apiv1.Option {
	empty := map[string]bool{"mode": q.Mode == "", "on-loss": q.OnLoss == ""}
	return apiv1.SelectOptions(func(o apiv1.Option) bool { return cmd.Flags().Changed(o.Flag()) && !empty[o.Flag()] })
}
