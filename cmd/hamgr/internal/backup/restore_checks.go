package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/internal/shell"
)

// askCluster returns the status and the guests of all hosts. After an error, either may be incomplete.
func (j *backupJob) askCluster(ctx context.Context) (apiv1.Status, []apiv1.HostGuest, error) {
	status, statusErr := j.Client().Status(ctx)
	guests, err := j.AllGuests(ctx)
	return status, guests, errors.Join(statusErr, status.Known(), err)
}

// checkCluster refuses to restore a guest that is protected or running. If the cluster cannot be asked, or another host
// may start the guest too, it adds a warning to r. In the latter case, it also turns the guest's autostart off.
func (j *backupJob) checkCluster(ctx context.Context, guest *definition.FromBackup, r *restoreResult) error {
	status, guests, lookupErr := j.askCluster(ctx)
	for _, p := range status.Protections {
		if p.Domain == guest.Name {
			return apiv1.Failure(apiv1.CodeConflict,
				"use hamgr rollback; or shut it down, and run hamgr unprotect "+shell.Arg(p.Domain),
				"%s is still protected: it is %s on %s", p.Domain, p.Phase, p.Primary)
		}
	}

	if lookupErr != nil {
		r.Warnings = append(r.Warnings,
			"the cluster could not be asked about the guest; make sure that it does not run on another host")
	}
	hadAutostart := guest.Autostart != nil && *guest.Autostart
	for _, n := range status.Nodes {
		if hadAutostart && n.Verdict.GuestsUnknown { // The guest may well have been there.
			guests = append(guests, apiv1.HostGuest{Domain: guest.Name, UUID: guest.UUID, Node: n.Name})
		}
	}
	for _, g := range guests {
		switch {
		case g.UUID != guest.UUID:
		case g.Running:
			return apiv1.Failure(apiv1.CodeConflict, "shut it down first", "%s is running on %s", g.Domain, g.Node)
		case g.Node == status.Node || g.Autostart != nil && !*g.Autostart:
		case hadAutostart:
			guest.Autostart, r.autostartLeftOff = new(false), true
			r.Warnings = append(r.Warnings, fmt.Sprintf("autostart is left off, because %s could start a second copy when it "+
				"boots; run virsh autostart --disable %s there, and then virsh autostart %s here",
				g.Node, shell.Arg(g.Domain), shell.Arg(guest.Name)))
		default:
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s could start a second copy when it boots; "+
				"protect the guest, or run virsh autostart --disable %s there", g.Node, shell.Arg(g.Domain)))
		}
	}

	return nil
}

// confirm asks before the restore replaces a definition or lets the guest use the host's files.
func (j *backupJob) confirm(cmd *cobra.Command, b archive.Backup, plan *definition.RestorePlan) error {
	if access := slices.Concat(plan.Privileges, plan.Reads); len(access) > 0 {
		fmt.Fprintf(j.ErrOut, "The definition in the backup gives %s access to the following on this host:\n", j.guest)
		for _, what := range access {
			fmt.Fprintln(j.ErrOut, " ", printable(what))
		}
	}

	if len(plan.Privileges) > 0 && !j.trustDefinition {
		return apiv1.Failure(apiv1.CodeRefused, "if the guest is meant to have it, pass --trust-definition",
			"%s was not restored, because a modified backup could use this access to take over the host", j.guest)
	}
	if err := j.rollback.planMove(cmd.Context()); err != nil {
		return err
	}
	var questions []string
	if j.rollback != nil {
		questions = append(questions, j.rollback.question(b, plan))
	}
	if plan.Replaces && j.rollback == nil {
		questions = append(questions, fmt.Sprintf("%s is defined on this host and would go back to %s. "+
			"Its current images and a copy of its definition are kept.", j.guest, b.Time.Format(time.RFC3339)))
	}
	if plan.ReplacesTPM && j.rollback == nil {
		questions = append(questions, "Its TPM state is replaced, and a copy is kept.")
	}
	if len(plan.Reads) > 0 && !j.trustDefinition {
		questions = append(questions, j.guest+" would be able to read the files listed above.")
	}
	if len(questions) == 0 {
		return nil
	}
	if j.rollback != nil && command.Interactive(cmd) {
		return j.rollback.visit.Confirm(cmd, strings.Join(questions, " "))
	}
	return command.ConfirmOrYes(cmd, "pass --yes to confirm", "%s", strings.Join(questions, " "))
}
