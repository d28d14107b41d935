package guest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// protectOne protects one guest and prints the result. If the guest is already protected, it changes the options.
func (a *app) protectOne(cmd *cobra.Command, q apiv1.ProtectRequest, o waitOptions) error {
	ctx := cmd.Context()
	response, err := a.requestProtection(cmd, &q)
	if errors.Is(err, core.ErrAlreadyProtected) {
		return a.changeProtected(cmd, q, o, err)
	}
	if err != nil {
		return err
	}
	unbuffered := q.Unbuffered
	if response.Restored {
		unbuffered = response.Unbuffered
		fmt.Fprintf(a.ErrOut, "%s keeps the options from its backup, apart from those that you have set, and uses %s mode. "+
			"To list them, run hamgr status %s -o yaml\n", q.Domain, response.Mode, shell.Arg(q.Domain))
	}
	showDifferences(a.ErrOut, q.Domain, response.Differences)
	if response.Warning != "" { // printed last, where the user will see it
		defer fmt.Fprintln(a.ErrOut, "warning:", response.Warning)
	}
	p := response.Protection
	// For a protected guest that has been off (WasOff), the request succeeds and returns the existing protection.
	if p.WasOff && q.Resets(p, givenOptions(cmd, q)) {
		return a.changeOptions(cmd, q, o, core.ErrAlreadyProtected)
	}
	warnOfUnbuffered(a.ErrOut, q.Domain, unbuffered)
	syncExpected := p.Phase == core.Syncing || (!p.WasOff && p.Phase != core.Off)
	if o.wait && syncExpected {
		p.Pinned = cmp.Or(p.Pinned, q.Backup)
		if p, err = (&syncFollower{app: a, guest: p, limit: o.timeout}).run(ctx); err != nil {
			return err
		}
	}
	return a.Print(p, func(w io.Writer) {
		if p.Phase == core.Off {
			fmt.Fprint(w, command.DescribeReplica(p))
		} else {
			fmt.Fprintf(w, "%s is %s: %s -> %s\n", p.Domain, p.Phase, p.Primary, p.Backup)
		}
		if o.wait { // The analysis can take several seconds.
			ShowTuningHint(ctx, a.App, w, p)
		}
		if p.Phase == core.Off {
			return
		}
		if p.OwnNetworks != "" && !slices.Contains(p.Accept, core.RiskLocalNetwork) {
			fmt.Fprintf(w, "Connections through the libvirt network %s will be dropped by a failover, because that "+
				"network is local to each host. Attach the guest to a bridge to keep them.\n", p.OwnNetworks)
		}
		if p.Phase == core.Protected && p.Generation == 1 && !p.Function { // one of the cluster's first guests
			fmt.Fprintf(w, "Run hamgr explain %[1]s to see what a host failure would do, "+
				"or hamgr rehearse %[1]s to test the replica.\n", shell.Arg(p.Domain))
		}
	})
}

// showDifferences prints the differences that need a decision, and refers to hamgr check for the others. Warnings come
// last, where the user will see them.
func showDifferences(w io.Writer, guest string, list []apiv1.Difference) {
	if slices.ContainsFunc(list, func(d apiv1.Difference) bool { return !d.Warning }) {
		fmt.Fprintf(w, "Run hamgr check %s to see how protection changes the guest's behaviour.\n", shell.Arg(guest))
	}

	for _, d := range list {
		if d.Warning {
			fmt.Fprintf(w, "warning: %s: %s\n", guest, strings.TrimSuffix(d.Effect+"; "+d.Advice, "; "))
		}
	}
}

// requestProtection sends the request. It asks for confirmation if the guest would continue from outdated disks, if it
// has risks, or if its replica would use up the cluster's N+1 capacity. Without a terminal, the first two are errors,
// and the last is a warning.
func (a *app) requestProtection(
	cmd *cobra.Command, q *apiv1.ProtectRequest,
) (response apiv1.Protected, err error) {
	response, err = a.Client().Protect(cmd.Context(), *q, true)
	confirmed, err := confirmOlderDisks(cmd, err)
	if confirmed {
		q.LoseNewer = true
		response, err = a.Client().Protect(cmd.Context(), *q, true)
	}
	accept, err := confirmRisks(cmd, q.Domain, err)
	if accept != nil {
		q.Accept = accept
		response, err = a.Client().Protect(cmd.Context(), *q, true)
	}
	noCapacity, ok := errors.AsType[*apiv1.Error](err)
	if !ok || noCapacity.Code != apiv1.CodeNoRoom {
		return response, err
	}
	// The warning in the response has the details.
	a.Warnf("%s will use up the cluster's N+1 capacity; %s", q.Domain, noCapacity.Advice)
	if err = command.Confirm(cmd, "Once it is protected: %s.", noCapacity.Message); err != nil {
		return response, err
	}
	return a.Client().Protect(cmd.Context(), *q, false)
}

// confirmOlderDisks handles the error err of a request. If the request was rejected because the guest would run from
// outdated disks, and there is a terminal, it asks whether that is intended. It returns true if the user agrees.
// Otherwise it returns the error to report, which is err unless the user has declined.
func confirmOlderDisks(cmd *cobra.Command, err error) (bool, error) {
	e, ok := errors.AsType[*apiv1.Error](err)
	if !ok || e.Code != apiv1.CodeOlderDisks || !command.Interactive(cmd) {
		return false, err
	}
	err = command.Confirm(cmd, "%s.\n%s.\nThe guest will continue from the older disks.", e.Message, e.Advice)
	return err == nil, err
}
