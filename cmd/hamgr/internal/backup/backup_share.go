package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coreos/go-systemd/v22/unit"
	"github.com/moby/sys/mountinfo"

	"github.com/hamgr/hamgr/hamgr/archive"
)

// This file notices that a scheduled backup lands beside a share that is not mounted. The sign is that the guest's
// previous backup is missing. That also happens after a backup disk was swapped, so each directory reports the loss
// only once, unless systemd knows a file system that belongs there.

// errMisplaced means that a backup has probably landed beside a share that is not mounted. Another host then repeats
// it.
var errMisplaced = errors.New("this host no longer finds the previous backup")

// mountUnitDirs contain the mount units of the administrator, and those that systemd generates from /etc/fstab.
var mountUnitDirs = []string{unitDir, "/run/systemd/generator"}

// lacksNewest reports whether the directory should have the guest's newest backup, but lacks it on this host.
func (r *backupRun) lacksNewest(g *queuedGuest) bool {
	_, err := os.Stat(g.newest.Path)
	return filepath.Dir(g.newest.Path) == r.claim.Dir && errors.Is(err, fs.ErrNotExist)
}

// checkPlace returns errMisplaced if the backup that is about to be written must not clear the guest's alarm.
func (r *backupRun) checkPlace(g *queuedGuest) error {
	if !r.lacksNewest(g) {
		return nil
	}
	guest, newest := g.name, g.newest
	misplaced := fmt.Errorf("%s was backed up, but %w %s", guest, errMisplaced, newest.Path)
	if point := missingMount(r.claim.Dir); point != "" {
		return fmt.Errorf("%w, because %s is not mounted", misplaced, point)
	}

	// Each host may have a directory of its own. Another host's backup is therefore only missed after a failure, which
	// may have had the same cause. The status is read again, because this host may have waited for that failure.
	if newest.Node != r.claim.Node && !r.hasFailed(guest) {
		return nil
	}
	last, err := archive.Last(r.claim.Dir, guest, r.job.socket != "")
	if err == nil && last.Name() > filepath.Base(newest.Path) { // That backup has reported the loss.
		return nil
	}
	return fmt.Errorf("%w; mount its file system, or repeat the backup if you have replaced the disk", misplaced)
}

// hasFailed reports whether the guest's last backup has failed, or may have.
func (r *backupRun) hasFailed(guest string) bool {
	ctx, cancel := cleanupContext(r.cmd.Context())
	defer cancel()
	status, err := r.job.localStatus(ctx)
	p, _ := status.Guest(guest)
	return err != nil || p.Backups.Failed != ""
}

// missingMount returns dir or a directory above it, if that has a mount unit but nothing is mounted there.
func missingMount(dir string) string {
	for ; dir != "/"; dir = filepath.Dir(dir) {
		for _, units := range mountUnitDirs {
			if _, err := os.Stat(filepath.Join(units, unit.UnitNamePathEscape(dir)+".mount")); err != nil {
				continue
			}
			if mounted, _ := mountinfo.Mounted(dir); !mounted { // A missing mount point is an error.
				return dir
			}
		}
	}
	return ""
}
