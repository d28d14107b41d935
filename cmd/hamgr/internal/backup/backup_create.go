package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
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

	isWindows  bool // the guest runs Windows
	lacksAlarm bool // the cluster is known not to have the alarm that Mismatch would need
}

// createAndPrune backs up one guest and reports the result. If only a later step fails, it returns both values.
func (j *backupJob) createAndPrune(cmd *cobra.Command) (*backupResult, error) {
	ctx := cmd.Context()
	r, err := j.create(ctx)
	if err != nil {
		_ = j.report(cmd, "", err)
		return nil, err
	}
	if r.Mismatch != (archive.Mismatch{}) { // The older backups may have the only good data.
		err = j.noteMismatch(ctx, &r)
	} else if j.prunes(cmd) && j.mayPrune(ctx, &r) {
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
	_ = j.report(cmd, r.Dir, err)
	return &r, err
}

// mayPrune asks for the guest's mismatch alarm, which a verification or an interrupted backup may have raised.
func (j *backupJob) mayPrune(ctx context.Context, r *backupResult) bool {
	p, err := j.currentProtection(ctx)
	switch {
	case err != nil:
		j.addWarning(r, fmt.Sprintf("nothing is pruned, because the alarms of %s are unknown: %v", j.guest, err))
	case p.Mismatch != "":
		j.addWarning(r, j.mismatchWarning(p.Mismatch))
	}
	return err == nil && p.Mismatch == ""
}

// currentProtection also fails if the node has no leader, because its answer may then lack a new alarm.
func (j *backupJob) currentProtection(ctx context.Context) (apiv1.Guest, error) {
	var stale error
	c := j.Client()
	c.OnStale = func(warning string) { stale = errors.New(warning) }
	p, err := j.protection(ctx, c)
	return p, cmp.Or(stale, err)
}

func (j *backupJob) protection(ctx context.Context, c *client.Client) (apiv1.Guest, error) {
	return client.Get[apiv1.Guest](ctx, c, command.ProtectionPath(j.guest)+"?brief")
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
	if r.Backup, err = j.write(ctx, source, j.options(ctx, parent, &r)); err != nil {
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
func (j *backupJob) write(ctx context.Context, source archive.Source, o archive.Options) (archive.Backup, error) {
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
	o.Missing, o.Progress = missing, bar.Set
	if j.socket == "" {
		return archive.Write(ctx, j.dir, source, o)
	}

	return archive.Export(ctx, j.dir, source, o, func(disks []nbd.Export) error {
		bar.End()
		return j.serveNBD(ctx, disks)
	})
}

// options returns the options of a backup with what the cluster knows about the guest. A backup without that is better
// than none.
func (j *backupJob) options(ctx context.Context, parent *archive.Chain, r *backupResult) archive.Options {
	o := archive.Options{Since: parent, Define: definition.WithImages}
	o.Mismatched = func(m archive.Mismatch) { // Comparing everything can take hours, and can fail.
		r.lacksAlarm = j.reportMismatch(ctx, m) != nil
		j.warn("%s; comparing all blocks of %s", m.Cause, j.guest)
	}
	p, err := j.protection(ctx, j.Client())
	if err != nil {
		j.warn("the backup of %s will not contain its options of protection: %v", j.guest, err)
		return o
	}
	o.Protection, r.lacksAlarm = new(guestfile.RequestOf(p.Protection)), p.Mismatch == ""
	if p.Verified.Clean() {
		o.Verified = p.Verified.Time
	}
	return o
}
