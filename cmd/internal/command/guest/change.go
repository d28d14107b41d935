package guest

import (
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
	for _, flag := range []string{"backup", "input", "copy-shared"} {
		if cmd.Flags().Changed(flag) {
			return apiv1.Failure(apiv1.CodeConflict,
				"omit the flag to change the other options, or run hamgr unprotect "+shell.Arg(q.Domain)+" first",
				"%v, so --%s cannot be changed", alreadyProtected, flag)
		}
	}
	return a.changeOptions(cmd, q, o, alreadyProtected)
}

// changeOptions applies the options that were given on the command line. Without options, hamgr protect ends a solo
// period, in which hamgr solo has suspended replication. If the guest is not in one, alreadyProtected is returned.
func (a *app) changeOptions(cmd *cobra.Command, q apiv1.ProtectRequest, o waitOptions, alreadyProtected error) error {
	given := cmd.Flags().Changed
	change := apiv1.ChangeRequest{
		EpochMS: q.EpochMS, MaxPause: q.MaxPause, Probe: q.Probe, AfterTimeoutMS: q.AfterTimeoutMS,
	}
	if given("after") {
		change.After = new(append([]string{}, q.After...)) // not nil, so that an empty list clears the option
	}
	if given("prefer") {
		change.Prefer = &q.Prefer
	}
	if given("mode") {
		change.Mode = q.Mode
	}
	if given("on-loss") {
		change.OnLoss = q.OnLoss
	}
	if given("probe") && q.Probe == nil {
		change.Probe = &apiv1.ProbeRequest{} // removes the probe
	}
	if given("anti-affinity") {
		change.AntiAffinity = &q.AntiAffinity
	}

	if change == (apiv1.ChangeRequest{}) {
		// Alone is the end of the solo period.
		if now, err := a.GuestStatus(cmd.Context(), q.Domain); err != nil || now.Alone.IsZero() {
			return alreadyProtected
		}
		p, err := a.endSolo(cmd.Context(), q.Domain, o)
		if err != nil {
			return err
		}
		return a.Printf(p, "%s", command.DescribeReplica(p))
	}

	p, err := a.Client().Change(cmd.Context(), q.Domain, change, false)
	if command.ExitCode(err) == command.ExitNotFound {
		return alreadyProtected
	}
	if err == nil && o.wait && change.Mode != "" {
		p, err = a.waitForMode(cmd.Context(), p, change.Mode, modeTimeout)
	}
	if err != nil {
		return err
	}
	return a.Printf(p, "%s: options updated\n", p.Domain)
}

// resetsOption reports whether a flag resets an option of an existing protection to its default. That needs a separate
// request, because a protect request does not distinguish the default from an omitted option.
func resetsOption(cmd *cobra.Command, q apiv1.ProtectRequest, p core.Protection) bool {
	for flag, differs := range map[string]bool{
		"mode":          q.Mode == core.Buffer && p.Mode != core.Buffer,
		"on-loss":       q.OnLoss == core.OnLossStop && p.OnLoss == core.OnLossRestart,
		"probe":         q.Probe == nil && p.Probe.URL != "",
		"after":         len(q.After) == 0 && len(p.After) > 0,
		"prefer":        q.Prefer == "" && p.Prefer != "",
		"anti-affinity": q.AntiAffinity == "" && p.AntiAffinity != "",
	} {
		if differs && cmd.Flags().Changed(flag) {
			return true
		}
	}
	return false
}
