package backup

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
)

// This file chooses the parent of an incremental backup, which stores only the changes since that parent. A chain is a
// full backup together with the incremental backups that build on it.

// parent opens, locks and checks the backup that --since names. It returns nil for a full backup.
func (j *backupJob) parent(ctx context.Context) (*archive.Chain, error) {
	if j.since == "" {
		return nil, nil
	}
	b, err := j.findParent()
	if err != nil {
		return nil, j.fallBackToFull(err)
	}
	chain, err := b.OpenChain(ctx)
	if err != nil {
		return nil, j.fallBackToFull(err)
	}
	if err := j.checkParent(ctx, chain); err != nil {
		chain.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, j.fallBackToFull(err)
	}
	return chain, nil
}

func (j *backupJob) sinceLast() bool { return strings.EqualFold(j.since, "last") }

// findParent returns the backup that --since names: "last", a path, or a name in the backup directory.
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

// checkParent returns an error if the new backup cannot build on the chain, for example because it is damaged.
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

// fallBackToFull is called if no parent can be used. With --since last, it announces a full backup and returns nil. If
// the user has named the parent, it returns the reason as an error.
func (j *backupJob) fallBackToFull(reason error) error {
	if !j.sinceLast() {
		return apiv1.Failure(apiv1.CodeRefused, "omit --since to make a full backup",
			"--since %s: %v", j.since, reason)
	}
	fmt.Fprintf(j.ErrOut, "%s: this is a full backup: %s\n", j.guest, printable(reason.Error()))
	return nil
}
