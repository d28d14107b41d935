package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// restoreConnectTimeout limits the wait for a connection to libvirt.
const restoreConnectTimeout = time.Minute

var restoreFlags = []string{"disks", "yes", "trust-definition", "skip-firmware"}

// restoreCommand describes the command that is available as both "hamgr restore" and "hamgr backup restore".
func restoreCommand(path string) *cobra.Command {
	return &cobra.Command{
		Use:   "restore <guest> <directory>",
		Short: "Restore a guest from a backup",
		Long: `Define a guest on this host from a backup. Name one backup, or the directory that contains the backups to
use the newest one. The guest must be shut down and unprotected. The command needs libvirt, but no cluster.

The disks are copied into new images, and every block is compared with its checksum. The guest changes only if
everything succeeds, so an interrupted restore can be repeated. The current images and UEFI variables stay where they
are, and hamgr saves a copy of the current definition and TPM state.

The definition in a backup is not trusted. If it gives the guest access to files or devices of this host that the
current definition does not, the command lists them and asks for confirmation. Devices, and files that not every user
can read, require --trust-definition.`,
		Example: fmt.Sprintf(`  %[1]s web1 /srv/backups
  %[1]s web1 /srv/backups/web1-20261226T013045Z --disks /srv/images`, path),
	}
}

func (a *app) restore() *cobra.Command {
	j := &backupJob{app: a}
	return j.withRestore(restoreCommand("hamgr restore"))
}

// withRestore adds the arguments, the flags and the action that hamgr restore and hamgr rollback share.
func (j *backupJob) withRestore(c *cobra.Command) *cobra.Command {
	c.ValidArgsFunction = j.complete
	c.Args = func(_ *cobra.Command, args []string) error { return checkGuestAndDirectory(args) }
	c.RunE = func(_ *cobra.Command, args []string) error {
		j.guest, j.dir = args[0], args[1]
		return j.runRestore(c)
	}
	j.addRestoreFlags(c)
	return c
}

func (j *backupJob) addRestoreFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&j.disks, "disks", "/var/lib/libvirt/images", "directory for the restored images")
	f.BoolVar(&j.trustDefinition, "trust-definition", false,
		"allow the definition in the backup to use any file, device or privilege of this host")
	f.BoolVar(&j.skipFirmware, "skip-firmware", false, "do not restore the UEFI variables and the TPM state")
	command.WithYesFlag(c)
}

// restoreResult is the JSON output of hamgr restore.
type restoreResult struct {
	Domain   string              `json:"domain"`
	From     string              `json:"from"`
	Time     time.Time           `json:"time"` // of the backup
	Images   map[string]string   `json:"images"`
	Previous definition.Replaced `json:"previous,omitzero"`
	Missing  []string            `json:"missing,omitempty"`
	Warnings []string            `json:"warnings,omitempty"`
}

// runRestore restores the guest. It needs libvirt, but neither the daemon nor a cluster, because a backup may be all
// that is left.
func (j *backupJob) runRestore(cmd *cobra.Command) error {
	ctx := cmd.Context()
	if !signal.Ignored(syscall.SIGHUP) { // clean up when an SSH connection breaks, unless the user ran nohup
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
		cmd.SetContext(ctx)
	}

	j.warnIfOutdated(cmd.Context())
	b, err := j.chooseBackup()
	if err != nil {
		return err
	}

	r, err := j.restoreFrom(cmd, b)
	if j.host != nil {
		defer j.host.Close()
	}
	if ctx.Err() != nil && err != nil {
		return ctx.Err()
	}
	if _, isAPIError := errors.AsType[*apiv1.Error](err); isAPIError {
		return err
	}
	if err != nil {
		return fmt.Errorf("%s was not restored: %w", j.guest, err)
	}

	// Tell the daemon, if it is running, that the restored disks are the current ones. Otherwise hamgr protect would
	// ask whether the guest is meant to run from older disks.
	requestCtx, cancel := cleanupContext(ctx)
	defer cancel()
	_, err = j.Client().DisksHere(requestCtx, b.Domain, &apiv1.DisksRequest{KeepOlder: true})
	for _, warning := range r.Warnings {
		j.warn("%s", warning)
	}

	if j.rollback != nil {
		return j.rollback.finish(ctx, r, err)
	}
	return j.Print(r, func(w io.Writer) {
		r.describe(w)
		fmt.Fprintf(w, "Next: virsh start %[1]s, and hamgr protect %[1]s\n", shell.Arg(r.Domain))
	})
}

func (j *backupJob) restoreFrom(cmd *cobra.Command, b archive.Backup) (r restoreResult, err error) {
	ctx := cmd.Context()
	r = restoreResult{Domain: b.Domain, From: b.Dir, Time: b.Time}
	chain, err := b.OpenChain(ctx)
	if err != nil {
		return r, err
	}
	defer chain.Close()

	if err := chain.Validate(); err != nil {
		return r, err
	}
	guest, err := j.readGuest(b, &r)
	if err != nil {
		return r, err
	}

	if j.rollback != nil {
		guest.MayRun, guest.Autostart = true, nil // The cluster keeps the autostart setting of a protected guest.
		err = j.rollback.checkGuest(ctx, b)
	} else {
		err = j.checkCluster(ctx, &guest, &r)
	}
	if err != nil {
		return r, err
	}

	cfg, _ := config.Load(config.DefaultPath, "") // the defaults apply if there is no configuration
	guest.KeepDir = filepath.Join(cfg.DataDir, "before-restore")
	connectCtx, cancel := context.WithTimeout(ctx, restoreConnectTimeout)
	defer cancel()
	if j.host, err = virt.Open(connectCtx, cfg.LibvirtURI); err != nil {
		return r, err
	}

	var plan *definition.RestorePlan
	if j.rollback != nil {
		plan, err = j.rollback.preview(ctx, guest)
	} else {
		plan, err = definition.PlanRestore(ctx, j.host, guest)
	}
	if err != nil {
		return r, err
	}
	if err := j.confirm(cmd, b, plan); err != nil {
		return r, err
	}
	err = j.install(ctx, chain, plan, &r)
	return r, err
}

// chooseBackup returns the directory itself if it is a backup, and otherwise the newest backup in it.
func (j *backupJob) chooseBackup() (archive.Backup, error) {
	if b, single, err := j.singleBackup(); single {
		return b, err
	}
	b, err := archive.Last(j.dir, j.guest, false)
	switch {
	case errors.Is(err, archive.ErrNone):
		return b, j.noBackups()
	case err != nil:
		return b, apiv1.Failure(apiv1.CodeFailed, "choose another backup from hamgr backup list", "%v", err)
	}
	return b, nil
}

// readGuest reads everything but the disks from the backup, and notes what the backup lacks.
func (j *backupJob) readGuest(b archive.Backup, r *restoreResult) (definition.FromBackup, error) {
	guest := definition.FromBackup{Name: b.Domain, UUID: b.UUID, Autostart: b.Autostart}
	var err error
	guest.XML, guest.Firmware, err = b.Guest(!j.skipFirmware)
	if errors.Is(err, archive.ErrFirmware) {
		advice := "restore another backup, or pass --skip-firmware to restore only the disks and the definition"
		return guest, apiv1.Failure(apiv1.CodeFailed, advice, "%s was not restored: %v", j.guest, err)
	}
	if err != nil {
		return guest, err
	}
	for _, d := range b.Disks {
		guest.Targets = append(guest.Targets, d.Target)
	}
	r.Missing = b.Missing
	if b.Legacy() { // older releases did not record what a backup lacks
		f := guest.Firmware
		has := guestxml.Contents{Disks: guest.Targets, Variables: f.Variables != nil, TPM: f.TPM != nil}
		_, r.Missing, err = guestxml.ForBackup(guest.XML, "", false, has)
	}
	return guest, err
}

// checkCluster refuses to restore a guest that is protected or running. If the cluster cannot be asked, it only adds a
// warning to r. It also leaves autostart off if the guest is defined on another host.
func (j *backupJob) checkCluster(ctx context.Context, guest *definition.FromBackup, r *restoreResult) error {
	status, lookupErr := j.Client().Status(ctx)
	for _, p := range status.Protections {
		if p.Domain == guest.Name {
			return apiv1.Failure(apiv1.CodeConflict,
				"use hamgr rollback; or shut it down, and run hamgr unprotect "+shell.Arg(p.Domain),
				"%s is still protected: it is %s on %s", p.Domain, p.Phase, p.Primary)
		}
	}

	guests, err := client.Get[[]apiv1.HostGuest](ctx, j.Client(), "/v1/guests")
	if lookupErr == nil {
		lookupErr = errors.Join(status.Known(), err)
	}
	if lookupErr != nil {
		r.Warnings = append(r.Warnings,
			"the cluster could not be asked about the guest; make sure that it does not run on another host")
	}
	for _, g := range guests {
		switch {
		case g.UUID != guest.UUID:
		case g.Running:
			return apiv1.Failure(apiv1.CodeConflict, "shut it down first", "%s is running on %s", g.Domain, g.Node)
		case g.Node != status.Node && guest.Autostart != nil && *guest.Autostart:
			guest.Autostart = nil
			r.Warnings = append(r.Warnings, fmt.Sprintf(
				"autostart was not enabled, because the guest is also defined on %s and could start twice", g.Node))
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
	return command.ConfirmOrYes(cmd, "pass --yes to confirm", "%s", strings.Join(questions, " "))
}

// install copies the disks and defines the guest.
func (j *backupJob) install(
	ctx context.Context, chain *archive.Chain, plan *definition.RestorePlan, r *restoreResult,
) error {
	dir, err := filepath.Abs(j.disks)
	if err != nil {
		return err
	}
	lock, err := plan.Lock()
	if err != nil {
		return err
	}
	defer lock.Close()

	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		j.warn("%s did not exist and is being created", dir)
	}
	owner, err := plan.ImageOwner(ctx)
	if err != nil {
		return err
	}

	bar := j.progress("restoring %s", chain.Name())
	r.Images, err = chain.ExtractFor(ctx, owner, dir, bar.Set)
	bar.End()
	if err != nil {
		return err
	}
	if j.rollback != nil {
		plan, err = j.rollback.prepare(ctx, plan, r.Images)
	}
	if err == nil {
		r.Previous, err = plan.Install(ctx, r.Images)
		r.Warnings = append(r.Warnings, plan.Warnings...)
	}
	if errors.Is(err, definition.ErrOutcomeUnknown) {
		advice := fmt.Sprintf("the new images remain in %s; repeat the restore before you start the guest", dir)
		return apiv1.Failure(apiv1.CodeFailed, advice, "%s may not have been restored: %v", j.guest, err)
	}
	if err != nil {
		defer j.rollback.abort(ctx)
		return errors.Join(err, archive.RemoveImages(r.Images))
	}
	return nil
}

func (r restoreResult) describe(w io.Writer) {
	fmt.Fprintf(w, "%s is restored to its state of %s, with these images:\n", r.Domain, r.Time.Format(time.RFC3339))
	for _, target := range slices.Sorted(maps.Keys(r.Images)) {
		fmt.Fprintf(w, "  %s  %s\n", target, r.Images[target])
	}
	describeMissing(w, r.Missing)
	if r.Previous.Definition != "" || r.Previous.TPM != "" {
		fmt.Fprintln(w, "To return to its previous state, run these commands while it is shut down:")
	}
	if r.Previous.Definition != "" {
		fmt.Fprintf(w, "  virsh define %s\n", shell.Arg(r.Previous.Definition))
	}
	if r.Previous.TPM != "" {
		fmt.Fprintf(w, "  cp %s %s  # its TPM state\n", shell.Arg(r.Previous.TPM), shell.Arg(r.Previous.TPMPath))
	}
}
