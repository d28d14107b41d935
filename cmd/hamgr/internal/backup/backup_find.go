package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/shell"
)

// backups returns the backups of the guests in the directory, and fails if one of them has none. If the directory is
// itself a backup, it returns that one.
func (j *backupJob) backups() (archive.Listing, error) {
	if b, single, err := j.singleBackup(j.guests...); single {
		return archive.Listing{Backups: []archive.Backup{b}}, err
	}
	l, err := archive.List(j.dir, j.guests...)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return l, err
	}
	for _, guest := range j.guests {
		if !l.Has(guest) {
			return l, j.noBackups(guest)
		}
	}
	if len(l.Backups)+len(l.Unreadable) == 0 {
		return l, apiv1.Failure(apiv1.CodeNotFound, "check that the directory is mounted",
			"there is no backup in %s", shell.Arg(j.dir))
	}
	return l, nil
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

// singleBackup opens the directory as one backup, which must be of the given guests. single is false if it has no manifest.
func (j *backupJob) singleBackup(guests ...string) (b archive.Backup, single bool, err error) {
	b, err = archive.Open(j.dir)
	if err == nil && slices.ContainsFunc(guests, func(guest string) bool { return guest != b.Domain }) {
		err = apiv1.Failure(apiv1.CodeConflict, "name that guest, or another backup",
			"%s is a backup of %s", b.Dir, printable(b.Domain))
	}
	return b, !errors.Is(err, fs.ErrNotExist), err
}

func (j *backupJob) noBackups(guest string) error {
	return apiv1.Failure(apiv1.CodeNotFound, "check the guest's name, and that the directory is mounted",
		"there is no backup of %s in %s", guest, shell.Arg(j.dir))
}
