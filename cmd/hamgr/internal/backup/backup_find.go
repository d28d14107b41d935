package backup

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/shell"
)

// backups returns the backups of the guest in the directory. If the directory is itself a backup, it returns that one.
func (j *backupJob) backups() (archive.Listing, error) {
	if b, single, err := j.singleBackup(); single {
		return archive.Listing{Backups: []archive.Backup{b}}, err
	}
	l, err := archive.List(j.dir, j.guest)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(l.Backups)+len(l.Unreadable) == 0) {
		return l, j.noBackups()
	}
	return l, err
}

// warnIfOutdated warns if the directory has backups of the guest, but the cluster knows a newer one elsewhere.
func (j *backupJob) warnIfOutdated(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	status, _ := j.Client().Status(ctx) // These commands also work without a cluster.
	p, _ := status.Guest(j.guest)
	newest := p.Backups.Newest
	last, err := archive.Last(j.dir, j.guest, false)
	if err == nil && newest.Path != "" && last.Name() < filepath.Base(newest.Path) {
		j.warn("%s has only older backups of %s here, which no other host prunes; the newest is %s on %s",
			j.dir, j.guest, newest.Path, newest.Node)
	}
}

// singleBackup opens the directory as one backup. single is false if it has no manifest.
func (j *backupJob) singleBackup() (b archive.Backup, single bool, err error) {
	b, err = archive.Open(j.dir)
	if err == nil && b.Domain != j.guest {
		err = apiv1.Failure(apiv1.CodeConflict, "name that guest, or another backup",
			"%s is a backup of %s", b.Dir, printable(b.Domain))
	}
	return b, !errors.Is(err, fs.ErrNotExist), err
}

func (j *backupJob) noBackups() error {
	return apiv1.Failure(apiv1.CodeNotFound, "check the guest's name, and that the directory is mounted",
		"there is no backup of %s in %s", j.guest, shell.Arg(j.dir))
}
