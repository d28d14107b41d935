package backup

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

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// restoreConnectTimeout limits the wait for a connection to libvirt.
const restoreConnectTimeout = time.Minute

// loadConfig reads this host's configuration. Tests replace it.
var loadConfig = config.Load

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

	if cmd.Flags().Changed("name") {
		if err := j.checkCopyName(); err != nil {
			return err
		}
	}
	j.warnIfOutdated(cmd.Context(), j.guest)
	b, err := j.chooseBackup()
	if err != nil {
		return err
	}

	cfg, _ := loadConfig(config.DefaultPath, "") // the defaults apply if there is no configuration
	r, err := j.restoreFrom(cmd, b, cfg)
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

	for _, warning := range r.Warnings {
		j.warn("%s", warning)
	}
	if j.copyName != "" {
		return j.Print(r, r.describeCopy)
	}

	// Tell the daemon, if it is running, that the restored disks are the current ones. Otherwise hamgr protect would
	// ask whether the guest is meant to run from older disks.
	requestCtx, cancel := cleanupContext(ctx)
	defer cancel()
	_, err = j.Client().DisksHere(requestCtx, b.Domain, &apiv1.DisksRequest{KeepOlder: true})
	if j.rollback != nil {
		return j.rollback.finish(ctx, r, err)
	}
	return j.Print(r, func(w io.Writer) {
		r.describe(w)
		if r.Protection != nil {
			fmt.Fprintln(w, "hamgr protect keeps the options that it had at the time of the backup.")
		}
		if r.Protection != nil && r.autostartLeftOff {
			fmt.Fprintln(w, "hamgr protect also turns its autostart on again, and off on the other hosts.")
		}
		fmt.Fprintf(w, "Next: virsh start %[1]s, and hamgr protect %[1]s\n", shell.Arg(r.Domain))
	})
}

func (j *backupJob) restoreFrom(cmd *cobra.Command, b archive.Backup, cfg config.Config) (r restoreResult, err error) {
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
		j.rollback.inPlace = !cmd.Flags().Changed("disks")
		err = j.rollback.checkGuest(ctx, b)
	} else if j.copyName == "" {
		err = j.checkCluster(ctx, &guest, &r)
	}
	if err != nil {
		return r, err
	}

	guest.KeepDir = definition.KeepDir(cfg.DataDir)
	connectCtx, cancel := context.WithTimeout(ctx, restoreConnectTimeout)
	defer cancel()
	if j.host, err = virt.Open(connectCtx, cfg.LibvirtURI); err != nil {
		return r, err
	}
	j.host.Images.Own = cfg.DiskDir

	if j.copyName != "" {
		if guest, err = j.asCopy(ctx, guest, &r); err != nil {
			return r, err
		}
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
	if err := j.install(ctx, chain, plan, &r); err != nil || j.rollback != nil || j.copyName != "" {
		return r, err
	}

	var options *apiv1.RestoredOptions
	if b.Protection != nil {
		options = &apiv1.RestoredOptions{ProtectRequest: *b.Protection, Autostart: r.autostartLeftOff}
	}
	if err := definition.SetRestoredOptions(cfg.DiskDir, b.UUID, options); err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprintf("its options were not saved, so pass them to hamgr protect: %v", err))
		return r, nil
	}
	r.Protection = b.Protection
	return r, nil
}

// chooseBackup returns the directory itself if it is a backup, and otherwise the newest backup in it.
func (j *backupJob) chooseBackup() (archive.Backup, error) {
	if b, single, err := j.singleBackup(j.guest); single {
		return b, err
	}
	b, err := archive.Last(j.dir, j.guest, false)
	switch {
	case errors.Is(err, archive.ErrNone):
		return b, j.noBackups(j.guest)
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
	if b.Legacy() { // releases below level 5 did not record what a backup lacks
		f := guest.Firmware
		has := guestxml.Contents{Disks: guest.Targets, Variables: f.Variables != nil, TPM: f.TPM != nil}
		const persistentXML, isOff = "", false // Neither was recorded.
		_, r.Missing, err = guestxml.ForBackup(guest.XML, persistentXML, isOff, has)
	}
	return guest, err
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

	outputs := j.rollback.outputs()
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) && len(outputs) < len(chain.Disks) {
		j.warn("%s did not exist and is being created", dir)
	}
	owner, err := plan.ImageOwner(ctx)
	if err != nil {
		return err
	}

	bar := j.progress("restoring %s", chain.Name())
	r.Images, err = chain.ExtractFor(ctx, r.Domain, owner, dir, outputs, bar.Set)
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
		advice := fmt.Sprintf("the new images remain as %s; repeat the restore before you start the guest",
			strings.Join(slices.Sorted(maps.Values(plan.Images(r.Images))), ", "))
		return apiv1.Failure(apiv1.CodeFailed, advice, "%s may not have been restored: %v", j.guest, err)
	}
	if err != nil {
		defer j.rollback.abort(ctx)
		return errors.Join(err, archive.RemoveImages(r.Images))
	}
	r.extracted, r.Images = r.Images, plan.Images(r.Images)
	return nil
}
