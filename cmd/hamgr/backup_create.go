package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/nbd"
)

// prunedChain is the default length of a chain if backups are pruned. Prune removes a backup only together with
// those that depend on it, so long chains would keep far more than the policy asks for.
const prunedChain = 7

// backupResult is the JSON output of hamgr backup.
type backupResult struct {
	archive.Backup
	Node      string   `json:"node"` // the backup host
	FrozenMS  float64  `json:"frozen_ms,omitempty"`
	NotFrozen string   `json:"not_frozen,omitempty"` // the reason
	Seconds   float64  `json:"seconds"`
	Warnings  []string `json:"warnings,omitempty"`
	Pruned    []string `json:"pruned,omitempty"` // the directories that were removed

	windows bool
}

func (j *backupJob) checkBackupFlags(cmd *cobra.Command) error {
	invalid := func(format string, args ...any) error {
		return apiv1.Failure(apiv1.CodeBadRequest, "", format, args...)
	}
	for _, name := range []string{"disks", "trust-definition", "skip-firmware"} {
		if cmd.Flags().Changed(name) {
			return invalid("--%s can be used only for a restore", name)
		}
	}
	switch {
	case j.freeze != apiv1.FreezeAuto && j.freeze != apiv1.FreezeOn && j.freeze != apiv1.FreezeOff && j.freeze != "":
		return invalid("--freeze must be auto, on or off, not %.40q", j.freeze)
	case j.freezeTimeout < time.Second || j.freezeTimeout > apiv1.MaxFreezeTimeout:
		return invalid("--freeze-timeout must be between 1s and 1h")
	case j.overdueAfter != 0 && (j.overdueAfter < time.Second || j.overdueAfter > core.MaxOverdueAfter):
		return invalid("--overdue-after must be 0, or between one second and one year")
	case cmd.Flags().Changed("max-chain") && (j.maxChain < 1 || j.maxChain > archive.MaxChain):
		return invalid("--max-chain must be between 1 and %d", archive.MaxChain)
	case j.prunes(cmd):
		j.maxChain = cmp.Or(j.maxChain, prunedChain)
		return j.checkPolicy()
	}
	return nil
}

func (j *backupJob) runBackup(cmd *cobra.Command) error {
	ctx := cmd.Context()
	r, err := j.create(ctx)
	if err != nil {
		j.report(cmd, err)
		return err
	}
	if j.prunes(cmd) {
		var verdicts []archive.Verdict
		if verdicts, err = archive.Prune(ctx, j.dir, j.guest, j.policy); err != nil {
			err = fmt.Errorf("%s was backed up, but its old backups could not be pruned: %w", j.guest, err)
		}
		for _, v := range verdicts {
			if v.Removed {
				r.Pruned = append(r.Pruned, v.Dir)
			}
		}
	}
	j.report(cmd, err)
	if r.External { // standard output belongs to the program
		j.Out = j.ErrOut
	}
	return cmp.Or(j.Print(r, r.describe), err)
}

// report tells the cluster the result, so that it raises or clears the alarm. An interruption is not a failure.
func (j *backupJob) report(cmd *cobra.Command, failure error) {
	if failure != nil && cmd.Context().Err() != nil {
		return
	}
	var r apiv1.BackupReport
	if failure != nil {
		r.Error = failure.Error()
	}
	if cmd.Flags().Changed("overdue-after") {
		r.OverdueAfterS = new(int64(j.overdueAfter.Seconds()))
	}
	ctx, cancel := cleanupContext(cmd.Context())
	defer cancel()
	if err := j.Client().ReportBackup(ctx, j.guest, r); err != nil && failure == nil {
		j.warn("the cluster has not recorded this backup, so its backup alarm may be wrong: %v", err)
	}
}

// create writes one backup.
func (j *backupJob) create(ctx context.Context) (r backupResult, err error) {
	began := time.Now()
	_, err = os.Stat(j.dir)
	newDir := errors.Is(err, fs.ErrNotExist)
	if !newDir {
		if _, err := archive.Prepare(j.dir); err != nil { // fails before the guest is frozen
			return r, j.notBackedUp(err)
		}
	}
	parent, err := j.parent(ctx)
	if err != nil {
		return r, err
	}
	if parent != nil {
		defer parent.Close()
	}
	from, end, err := j.snapshot(ctx)
	if err != nil {
		return r, err
	}
	defer end()
	if parent != nil && parent.UUID != from.UUID {
		reason := fmt.Errorf("%s belongs to an earlier guest with this name", parent.Name())
		if err := j.withoutParent(reason); err != nil {
			return r, err
		}
		parent = nil
	}
	r = backupResult{Node: from.Node, FrozenMS: from.FrozenMS, NotFrozen: from.NotFrozen, Warnings: from.Warnings}
	if newDir {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%s did not exist and is being created; "+
			"if it should be on a network share or another disk, check that this is mounted", j.dir))
	}
	for _, warning := range r.Warnings {
		j.warn("%s", warning)
	}
	if r.Backup, err = j.write(ctx, from, parent); err != nil {
		return r, j.notBackedUp(err)
	}
	if d, err := guestxml.Parse(from.XML); err == nil {
		r.windows = guestxml.IsWindows(d)
	}
	r.Seconds = time.Since(began).Round(time.Millisecond).Seconds()
	return r, nil
}

func (j *backupJob) notBackedUp(err error) error {
	return fmt.Errorf("%s was not backed up, and earlier backups are unchanged: %w", j.guest, err)
}

// write stores the snapshot as a backup, or serves it to the program given with --nbd.
func (j *backupJob) write(ctx context.Context, from archive.Source, parent *archive.Chain) (archive.Backup, error) {
	var has guestxml.Contents
	for _, d := range from.Disks {
		has.Disks = append(has.Disks, d.Target)
	}
	if f := from.Firmware; f != nil {
		has.Variables, has.TPM = f.Variables != nil, f.TPM != nil
	}
	xml, missing, err := guestxml.ForBackup(from.XML, from.PersistentXML, from.Consistency == apiv1.WasOff, has)
	if err != nil {
		return archive.Backup{}, err
	}
	from.XML = xml
	bar := j.progress("reading its replica on %s", from.Node)
	defer bar.End()
	o := archive.Options{Since: parent, Missing: missing, Define: definition.WithImages, Progress: bar.Set}
	if j.socket == "" {
		return archive.Write(ctx, j.dir, from, o)
	}
	return archive.Export(ctx, j.dir, from, o, func(disks []nbd.Export) error {
		bar.End()
		return j.serveNBD(ctx, disks)
	})
}

func (r backupResult) describe(w io.Writer) {
	what := fmt.Sprintf("%d MiB", r.Stored()>>20)
	if r.External {
		what = "read over NBD"
	}
	if r.Since != "" {
		what += ", the changes since " + filepath.Base(r.Since)
	}
	fmt.Fprintf(w, "%s is backed up in %s: %s, in %.1f s\n", r.Domain, r.Dir, what, r.Seconds)
	switch r.Consistency {
	case apiv1.Frozen:
		fmt.Fprintf(w, "Its file systems were frozen for %.0f ms.\n", r.FrozenMS)
	case apiv1.CrashConsistent:
		fmt.Fprintf(w, "Its file systems were not frozen (%s), so the backup is crash-consistent.\n",
			printable(r.NotFrozen))
	}
	if r.Consistency == apiv1.Frozen && r.windows {
		fmt.Fprintln(w, "Windows treats the freeze as a full VSS backup, which breaks the differential backups of "+
			"SQL Server. To prevent that, set VssOption to 5 for the QEMU guest agent; see docs/backups.md.")
	}
	describeMissing(w, r.Missing)
	if len(r.Pruned) > 0 {
		fmt.Fprintf(w, "Pruned %s.\n", countBackups(len(r.Pruned)))
	}
}

func describeMissing(w io.Writer, missing []string) {
	if len(missing) > 0 {
		fmt.Fprintf(w, "The backup does not contain: %s\n", printable(strings.Join(missing, "; ")))
	}
}

// parent opens, locks and checks the backup that --since names. It returns nil for a full backup.
func (j *backupJob) parent(ctx context.Context) (*archive.Chain, error) {
	if j.since == "" {
		return nil, nil
	}
	b, err := j.findParent()
	if err != nil {
		return nil, j.withoutParent(err)
	}
	chain, err := b.OpenChain(ctx)
	if err != nil {
		return nil, j.withoutParent(err)
	}
	if err := j.checkParent(ctx, chain); err != nil {
		chain.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, j.withoutParent(err)
	}
	return chain, nil
}

func (j *backupJob) sinceLast() bool { return strings.EqualFold(j.since, "last") }

func (j *backupJob) findParent() (archive.Backup, error) {
	if j.sinceLast() {
		return archive.Last(j.dir, j.guest, j.socket != "")
	}
	b, err := archive.Open(j.since)
	if err != nil && j.since == filepath.Base(j.since) {
		b, err = archive.Open(filepath.Join(j.dir, j.since))
	}
	if err == nil && b.Domain != j.guest {
		err = fmt.Errorf("%s is a backup of %s", b.Dir, b.Domain)
	}
	return b, err
}

func (j *backupJob) checkParent(ctx context.Context, chain *archive.Chain) error {
	if j.socket != "" { // only the checksums are used
		return chain.CheckSums()
	}
	if err := chain.CanExtend(j.dir, cmp.Or(j.maxChain, archive.MaxChain)); err != nil {
		return err
	}
	bar := j.progress("checking %s", chain.Name())
	defer bar.End()
	return chain.Scrub(ctx, j.verifyChain, bar.Set)
}

// withoutParent announces a full backup if --since is "last", and otherwise returns the reason as an error.
func (j *backupJob) withoutParent(reason error) error {
	if !j.sinceLast() {
		return apiv1.Failure(apiv1.CodeRefused, "omit --since to make a full backup",
			"--since %s: %v", j.since, reason)
	}
	fmt.Fprintf(j.ErrOut, "%s: this is a full backup: %s\n", j.guest, printable(reason.Error()))
	return nil
}

// snapshot starts a snapshot of the replica, and renews its lease until end is called.
func (j *backupJob) snapshot(ctx context.Context) (from archive.Source, end func(), err error) {
	api := j.Client()
	q := apiv1.SnapshotRequest{Freeze: j.freeze, FreezeTimeoutS: int(j.freezeTimeout.Seconds())}
	s, err := api.Snapshot(ctx, j.guest, q)
	if err != nil {
		return from, nil, err
	}
	reading, stop := context.WithCancel(ctx)
	read := func(q apiv1.SnapshotRead) ([]byte, error) { return api.ReadSnapshot(reading, s.Node, s.ID, q) }
	go func() {
		for wait.Sleep(reading, apiv1.SnapshotLease/4) == nil {
			_, _ = read(apiv1.SnapshotRead{}) // the next read reports the error
		}
	}()
	return archive.Source{Snapshot: s, Read: read}, func() {
		stop()
		ending, cancel := cleanupContext(ctx)
		defer cancel()
		_, _ = api.ReadSnapshot(ending, s.Node, s.ID, apiv1.SnapshotRead{End: true}) // the lease is the fallback
	}, nil
}
