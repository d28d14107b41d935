package guest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// switchTimeout limits the wait for a guest to stop on one host and start on the other.
const switchTimeout = 2 * time.Minute

// keepCopy carries out hamgr disks --keep.
func (a *app) keepCopy(cmd *cobra.Command, guest, host string) error {
	ctx := cmd.Context()
	before, err := a.GuestStatus(ctx, guest)
	if err != nil {
		return err
	}

	hosts := append([]string{before.Primary}, before.Diverged...)
	others := strings.Join(slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == host }), " and ")
	if len(before.Diverged) > 0 && slices.Contains(hosts, host) {
		warning := keepWarning(before.Protection, host, others)
		if host != before.Primary && before.Phase != core.Off && before.Phase != core.Lost { // The guest is rebooted.
			err = command.ConfirmOrYes(cmd, "pass --yes to accept that", "%s", warning)
		} else {
			err = command.Confirm(cmd, "%s", warning)
		}
		if err != nil {
			return err
		}
	}

	p, err := a.Client().KeepCopy(ctx, guest, host)
	if err == nil && p.Chosen != "" { // Chosen is set until the guest runs from the chosen copy
		fmt.Fprintf(a.ErrOut, "%s: switching from the copy on %s to the copy on %s\n", guest, before.Primary, host)
		p, err = a.waitForSwitch(ctx, p, host)
	}
	if err != nil {
		return err
	}

	return a.Print(p, func(w io.Writer) {
		fmt.Fprintf(w, "%s continues from its copy on %s.\n", guest, host)
		if p.Phase == core.Lost && !p.Restarts() {
			fmt.Fprintf(w, "To boot it, run %s start %s.\n", a.ProgramName(), shell.Arg(guest))
		}
		if others != "" {
			fmt.Fprintf(w, "The disks on %s are kept until you delete them. To list them, run %s disks %s.\n",
				others, a.ProgramName(), shell.Arg(guest))
		}
		for _, other := range p.Copies {
			if other != host {
				fmt.Fprintf(w, "The other copy still runs on %s, isolated from the network. To stop it, run "+
					"virsh destroy %s there.\n", other, shell.Guest(guest, p.UUID))
			}
		}
	})
}

// keepWarning returns the confirmation prompt for keeping the copy on host. others lists the remaining hosts.
func keepWarning(p core.Protection, host, others string) string {
	text := fmt.Sprintf("%s will continue from the copy on %s, without the writes that were made only on %s.",
		p.Domain, host, others)
	switch {
	case host == p.Primary:
		return text
	case p.Phase == core.Lost:
		return text + " Make sure that it does not run on " + p.Primary + "."
	}
	return text + " It is powered off on " + p.Primary + " first."
}

// waitForSwitch returns when the guest runs from the chosen copy.
func (a *app) waitForSwitch(ctx context.Context, p core.Protection, host string) (core.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, switchTimeout)
	defer cancel()
	explain := "run " + a.ProgramName() + " explain " + shell.Arg(p.Domain)
	return a.AwaitGuest(ctx, p, func(p core.Protection) error {
		return apiv1.Failure(apiv1.CodeFailed, explain,
			"%s does not run on %s yet; the switch continues in the background", p.Domain, host)
	}, func(now apiv1.ProtectionStatus) (bool, error) {
		switch {
		case now.Generation != p.Generation && now.Primary == host && (now.Phase == core.Off || now.Phase == core.Lost):
			return true, apiv1.Failure(apiv1.CodeFailed, explain, "%s did not start on %s: %s", p.Domain,
				host, now.Reason)
		case now.Chosen != host && now.Primary != host:
			return true, apiv1.Failure(apiv1.CodeConflict, explain, "another copy of %s was chosen meanwhile", p.Domain)
		}
		return now.Chosen != host, nil
	})
}
