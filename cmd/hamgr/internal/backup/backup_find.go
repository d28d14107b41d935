package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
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
// Without guests, it checks all of them.
func (j *backupJob) warnIfOutdated(ctx context.Context, guests ...string) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	status, _ := j.localStatus(ctx) // These commands also work without a cluster.
	lastHere := sync.OnceValue(j.lastBackups)
	for _, p := range status.Protections {
		if len(guests) > 0 && !slices.Contains(guests, p.Domain) {
			continue
		}
		newest := p.Backups.Newest
		if _, err := os.Stat(filepath.Join(j.dir, filepath.Base(newest.Path))); err == nil {
			continue
		}
		if last := lastHere()[p.Domain]; last != "" && last < filepath.Base(newest.Path) {
			j.warn("%s has only older backups of %s here, which no other host prunes; the newest is %s on %s",
				j.dir, p.Domain, newest.Path, newest.Node)
		}
	}
}

// lastBackups returns the name of each guest's newest readable backup in the directory, apart from external ones.
func (j *backupJob) lastBackups() map[string]string {
	l, _ := archive.List(j.dir) // The command itself reports an unreadable directory.
	last := map[string]string{}
	for _, b := range l.Backups {
		if !b.External {
			last[b.Domain] = b.Name()
		}
	}
	return last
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
