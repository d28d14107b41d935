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
		switch changes, err := a.changesFixed(cmd, q, option); {
		case err != nil:
			return unlessRenamed(err, alreadyProtected)
		case changes:
			return apiv1.Failure(apiv1.CodeConflict,
				"omit the flag to change the other options, or run hamgr unprotect "+shell.Arg(q.Domain)+" first",
				"%v, so --%s cannot be changed", alreadyProtected, option.Flag())
		}
	}
	return a.changeOptions(cmd, q, o, alreadyProtected)
}

// changesFixed reports whether the command line gives a fixed option another value than the guest has.
func (a *app) changesFixed(cmd *cobra.Command, q apiv1.ProtectRequest, option apiv1.Option) (bool, error) {
	if !option.Fixed() {
		return false, nil
	}
	// A request cannot tell these values from an omitted flag, so Conflicts would accept them.
	if value := cmd.Flag(option.Flag()).Value.String(); value == "" || value == "false" {
		return true, nil
	}
	now, err := a.GuestStatus(cmd.Context(), q.Domain)
	if now.Shared == "" { // The option has no effect without shared disks, and the status omits it.
		now.CopyShared = q.CopyShared
	}
	return option.Conflicts(q, now.Protection), err
}

// unlessRenamed returns err, or alreadyProtected if err shows that the guest is protected under another name.
func unlessRenamed(err, alreadyProtected error) error {
	if command.ExitCode(err) == command.ExitNotFound {
		return alreadyProtected
	}
	return err
}

// changeOptions applies the options that were given on the command line, if there are any.
func (a *app) changeOptions(cmd *cobra.Command, q apiv1.ProtectRequest, o waitOptions, alreadyProtected error) error {
	if q.CopyShared && cmd.Flags().Changed("accept") {
		now, err := a.GuestStatus(cmd.Context(), q.Domain)
		if err != nil {
			return unlessRenamed(err, alreadyProtected)
		}
		q.Accept = now.AcceptWithCopyShared(q.Accept)
	}
	change := q.Change(givenOptions(cmd, q))
	if change == (apiv1.ChangeRequest{}) {
		p, err := a.resumeProtection(cmd.Context(), q.Domain, o, alreadyProtected)
		if err != nil {
			return err
		}
		return a.Printf(p, "%s", command.DescribeReplica(p))
	}

	p, err := a.changeWithConsent(cmd, q.Domain, change)
	if err != nil {
		return unlessRenamed(err, alreadyProtected)
	}
	if o.wait && change.Mode != "" {
		p, err = a.waitForMode(cmd.Context(), p, change.Mode, modeTimeout)
	}
	if err == nil {
		p, err = a.awaitSync(cmd.Context(), p, o)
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
		return now.Protection, unlessRenamed(err, alreadyProtected)
	case !now.Alone.IsZero(): // Alone is the end of the solo period.
		return a.endSolo(ctx, guest, o)
	case now.Phase != core.Protected && now.Phase != core.Syncing:
		return now.Protection, alreadyProtected
	}
	return a.awaitSync(ctx, now.Protection, o)
}

// awaitSync waits for a sync in progress, if o says so, and returns the protection after it.
func (a *app) awaitSync(ctx context.Context, p core.Protection, o waitOptions) (core.Protection, error) {
	if p.Phase != core.Syncing || !o.wait {
		return p, nil
	}
	if err := a.WaitProtected(ctx, p.Domain, o.timeout); err != nil {
		return p, err
	}
	now, err := a.GuestStatus(ctx, p.Domain)
	return now.Protection, err
}

// givenOptions returns the options on the command line. An empty --mode or --on-loss counts as omitted.
func givenOptions(cmd *cobra.Command, q apiv1.ProtectRequest) []apiv1.Option {
	empty := map[string]bool{"mode": q.Mode == "", "on-loss": q.OnLoss == ""}
	return apiv1.SelectOptions(func(o apiv1.Option) bool { return cmd.Flags().Changed(o.Flag()) && !empty[o.Flag()] })
}
