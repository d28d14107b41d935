package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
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

// warnIfOutdated warns about each guest of which the directory has backups, if the cluster knows a newer one elsewhere.
func (j *backupJob) warnIfOutdated(ctx context.Context, guests ...string) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	status, _ := j.localStatus(ctx) // These commands also work without a cluster.
	for _, guest := range guests {
		p, _ := status.Guest(guest)
		newest := p.Backups.Newest
		if _, err := os.Stat(filepath.Join(j.dir, filepath.Base(newest.Path))); err == nil {
			continue // Listing a shared directory for each guest would take hours.
		}
		if last, err := archive.Last(j.dir, guest, false); err == nil && last.Name() < filepath.Base(newest.Path) {
			j.warn("%s has only older backups of %s here, which no other host prunes; the newest is %s on %s",
				j.dir, guest, newest.Path, newest.Node)
		}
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
