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

// This file creates a backup from a snapshot of the guest's replica.

// maxChainWhenPruning is the default length of a chain if backups are pruned. A backup can be removed only together
// with those that depend on it, so long chains would keep far more than the policy asks for.
const maxChainWhenPruning = 7

// backupResult is the JSON output of hamgr backup.
type backupResult struct {
	archive.Backup
	Node      string   `json:"node"` // the backup host
	FrozenMS  float64  `json:"frozen_ms,omitempty"`
	NotFrozen string   `json:"not_frozen,omitempty"` // the reason
	Seconds   float64  `json:"seconds"`
	Warnings  []string `json:"warnings,omitempty"`
	Pruned    []string `json:"pruned,omitempty"` // the directories that were removed

	isWindows bool // the guest runs Windows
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
	case j.oncePer != 0 && (j.oncePer < time.Minute || j.oncePer > day):
		return invalid("--once-per must be 0, or between 1m and 24h")
	case j.all && j.since != "" && !j.sinceLast():
		return invalid(`with --all, --since must be "last"`)
	case cmd.Flags().Changed("max-chain") && (j.maxChain < 1 || j.maxChain > archive.MaxChain):
		return invalid("--max-chain must be between 1 and %d", archive.MaxChain)
	case j.prunes(cmd):
		j.maxChain = cmp.Or(j.maxChain, maxChainWhenPruning)
		return j.checkPolicy()
	}
	return nil
}

// createAndPrune backs up one guest and reports the result. If only the pruning fails, it returns both values.
func (j *backupJob) createAndPrune(cmd *cobra.Command) (*backupResult, error) {
	ctx := cmd.Context()
	r, err := j.create(ctx)
	if err != nil {
		j.report(cmd, "", err)
		return nil, err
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
	err = errors.Join(j.misplaced, err)
	j.report(cmd, r.Dir, err)
	return &r, err
}

// printResult prints the backup, if there is one, and returns err.
func (j *backupJob) printResult(r *backupResult, err error) error {
	if r == nil {
		return err
	}
	if r.External { // with --nbd, standard output belongs to the user's program
		j.Out = j.ErrOut
	}
	printErr := j.Print(r, r.describe)
	return cmp.Or(err, printErr)
}

// report tells the cluster the result, so that it raises or clears the alarm. An interruption is not a failure.
func (j *backupJob) report(cmd *cobra.Command, path string, failure error) {
	if failure != nil && cmd.Context().Err() != nil {
		return
	}
	var r apiv1.BackupReport
	if failure != nil {
		r.Error = failure.Error()
	} else {
		r.Node = j.nodeName(cmd.Context())
		r.Path, _ = filepath.Abs(path) // The place is only informational.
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

// nodeName returns this host's name in the cluster, or an empty string if the daemon does not respond.
func (j *backupJob) nodeName(ctx context.Context) string {
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	status, _ := j.Client().Status(ctx)
	return status.Node
}

func (j *backupJob) create(ctx context.Context) (r backupResult, err error) {
	began := time.Now()
	_, err = os.Stat(j.dir)
	newDir := errors.Is(err, fs.ErrNotExist)
	if !newDir {
		if _, err := archive.Prepare(j.dir); err != nil { // checked now, before the guest is frozen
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

	source, release, err := j.snapshot(ctx)
	if err != nil {
		return r, err
	}
	defer release()

	if parent != nil && parent.UUID != source.UUID {
		reason := fmt.Errorf("%s belongs to an earlier guest with this name", parent.Name())
		if err := j.fallBackToFull(reason); err != nil {
			return r, err
		}
		parent = nil
	}

	r = backupResult{
		Node: source.Node, FrozenMS: source.FrozenMS, NotFrozen: source.NotFrozen, Warnings: source.Warnings,
	}
	if newDir {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%s did not exist and is being created; "+
			"if it should be on a network share or another disk, check that this is mounted", j.dir))
	}

	for _, warning := range r.Warnings {
		j.warn("%s", warning)
	}
	if r.Backup, err = j.write(ctx, source, parent); err != nil {
		return r, j.notBackedUp(err)
	}
	if d, err := guestxml.Parse(source.XML); err == nil {
		r.isWindows = guestxml.IsWindows(d)
	}
	r.Seconds = time.Since(began).Round(time.Millisecond).Seconds()
	return r, nil
}

func (j *backupJob) notBackedUp(err error) error {
	return fmt.Errorf("%s was not backed up, and earlier backups are unchanged: %w", j.guest, err)
}

// write stores the snapshot as a backup, or serves it to the program given with --nbd.
func (j *backupJob) write(ctx context.Context, source archive.Source, parent *archive.Chain) (archive.Backup, error) {
	var contents guestxml.Contents
	for _, d := range source.Disks {
		contents.Disks = append(contents.Disks, d.Target)
	}
	if f := source.Firmware; f != nil {
		contents.Variables, contents.TPM = f.Variables != nil, f.TPM != nil
	}

	// missing lists what the guest's definition refers to but the backup will not contain.
	xml, missing, err := guestxml.ForBackup(
		source.XML, source.PersistentXML, source.Consistency == apiv1.WasOff, contents)
	if err != nil {
		return archive.Backup{}, err
	}

	source.XML = xml
	bar := j.progress("reading its replica on %s", source.Node)
	defer bar.End()
	o := archive.Options{Since: parent, Missing: missing, Define: definition.WithImages, Progress: bar.Set}
	if j.socket == "" {
		return archive.Write(ctx, j.dir, source, o)
	}

	return archive.Export(ctx, j.dir, source, o, func(disks []nbd.Export) error {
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
	if r.Consistency == apiv1.Frozen && r.isWindows {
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

// snapshot starts a snapshot of the replica, and renews its lease until release is called.
func (j *backupJob) snapshot(ctx context.Context) (source archive.Source, release func(), err error) {
	cluster := j.Client()
	q := apiv1.SnapshotRequest{Freeze: j.freeze, FreezeTimeoutS: int(j.freezeTimeout.Seconds())}
	s, err := cluster.Snapshot(ctx, j.guest, q)
	if err != nil {
		return source, nil, err
	}
	readCtx, stop := context.WithCancel(ctx)
	read := func(q apiv1.SnapshotRead) ([]byte, error) { return cluster.ReadSnapshot(readCtx, s.Node, s.ID, q) }
	go func() {
		for wait.Sleep(readCtx, apiv1.SnapshotLease/4) == nil {
			_, _ = read(apiv1.SnapshotRead{}) // an empty read renews the lease; the next real one reports errors
		}
	}()
	return archive.Source{Snapshot: s, Read: read}, func() {
		stop()
		endCtx, cancel := cleanupContext(ctx)
		defer cancel()
		// If this fails, the backup host ends the snapshot when its lease expires.
		_, _ = cluster.ReadSnapshot(endCtx, s.Node, s.ID, apiv1.SnapshotRead{End: true})
	}, nil
}
