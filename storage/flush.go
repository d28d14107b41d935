package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/durable"
)

// This file makes a copy durable, and promotes it when a guest is to run from it.

// Flush makes all commits so far durable and records that, while further commits continue. It does nothing, and returns
// false, before the session's first commit. If the data cannot be flushed, the copy has failed and the error is
// ErrBroken. After any other error Flush can be called again.
func (d *Disks) Flush() (done bool, err error) {
	return d.flushWith(func() error { return d.mark.Sync() })
}

// flushWith flushes the images, lets syncMark flush the mark, and records the time of the last commit. A later time would
// claim too much, because the primary may have given this replica up without it knowing.
func (d *Disks) flushWith(syncMark func() error) (done bool, err error) {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	d.mu.Lock()
	until, err := d.until, d.check()
	ready := d.copied && d.mark != nil && !d.kept && !d.baseUnchanged()
	d.mu.Unlock()
	if !ready || err != nil {
		return false, err
	}
	if err := d.syncFiles(); err != nil {
		return false, err
	}
	if err := syncMark(); err != nil {
		return false, d.Fail(err)
	}
	d.removeDetached()
	err = d.recordFlush(d.session, until)
	return err == nil, err
}

func (d *Disks) recordFlush(session string, until time.Time) error {
	return flushRecordIn(d.dir).Store(flushRecord{Session: session, Until: until, Tables: true, Images: d.poolVersions()})
}

// Seal freezes the copy and flushes it for the last time, so that it is still Consistent after a reboot. It returns
// ErrIncomplete if the session has had no commit.
func (d *Disks) Seal() error {
	if err := d.Freeze(0); err != nil {
		return err
	}
	done, err := d.flushWith(d.seal)
	if err != nil {
		return err
	}
	if !done {
		return ErrIncomplete
	}

	defer d.lockBoth()()
	return d.pin()
}

// seal records that the images were flushed completely. An Unclean copy stays Unclean.
func (d *Disks) seal() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.noted
	if !n.fits() || d.staging != nil || d.broken != nil {
		return nil
	}
	n.Sealed = true
	return d.syncMark(d.unpinned(n)) // The versions of its images are recorded only afterwards.
}

// syncFiles flushes the images. The caller holds d.syncing. A failure is final, because the kernel drops the pages that
// it could not write, and a second attempt would succeed without them.
func (d *Disks) syncFiles() error {
	d.mu.Lock()
	files, err := d.allFiles(), d.broken
	d.mu.Unlock()
	if err != nil {
		return err
	}
	if len(files) == 0 { // closed
		for i := range d.disks {
			err = errors.Join(err, syncFile(d.Path(i)))
		}
	}
	if err = errors.Join(err, syncAll(files)); err != nil {
		return d.Fail(err)
	}
	return nil
}

func (d *Disks) allFiles() []*diskFile {
	if d.staging == nil {
		return d.files
	}
	return slices.Concat(d.files, d.staging.files)
}

func syncAll(files []*diskFile) error {
	for _, f := range files {
		if err := f.sync(); err != nil {
			return err
		}
	}
	return nil
}

// promotionWait is how long Keep waits for the device. A healthy one needs less.
const promotionWait = 20 * time.Millisecond

// Keep promotes the replica to a primary copy. Call it before a guest runs from the files. It does not flush the
// images.
//
// On a slow device, Keep returns before the promotion is durable. All later calls wait for the promotion, and Sync
// reports whether it has succeeded. If the process or the host fails before that, the caller must use Promote.
func (d *Disks) Keep() error {
	d.mu.Lock()
	if err := d.check(); err != nil {
		d.mu.Unlock()
		return err
	}
	done := make(chan error, 1)
	go func() {
		defer d.mu.Unlock()
		done <- d.promote()
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(promotionWait):
		return nil
	}
}

// promote durably renames the mark. The caller holds d.mu.
func (d *Disks) promote() error {
	d.follower = nil // see Follower.check
	return d.setKept(true)
}

// Promote completes an interrupted Keep for the copy in dir, which must not be open. It leaves the images as they are.
func Promote(dir string) error {
	if info := Inspect(dir); info.State == Unknown {
		return info.Err
	} else if info.note.Later != "" { // No guest runs before a merge has ended, and a primary copy would lose its overlays.
		return nil
	}
	return renameIfExists(dir, replicaMark, promotedMark)
}

// Sync flushes the images and durably promotes the replica. After Keep, the guest may already be running.
func (d *Disks) Sync() error {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	if err := d.syncFiles(); err != nil {
		return err
	}
	// Without the seal the copy merely counts as Unclean after a reboot, which is no reason not to run the guest.
	_ = d.seal()
	d.removeDetached()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.check(); err != nil {
		return err
	}
	return d.promote()
}

// Return demotes the copy to the replica that it was, after a guest has failed to start from it. A copy that an earlier
// process promoted stays a primary copy, because the guest may have run.
func (d *Disks) Return() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.kept || d.mark == nil {
		return nil
	}
	return d.setKept(false)
}

// setKept durably gives the mark the name of a primary copy, or that of a replica. It can be repeated after an error.
func (d *Disks) setKept(kept bool) error {
	if len(d.disks) == 0 {
		return nil
	}
	names := map[bool]string{false: filepath.Join(d.dir, replicaMark), true: filepath.Join(d.dir, promotedMark)}
	if d.kept != kept {
		if err := os.Rename(names[d.kept], names[kept]); err != nil {
			return fmt.Errorf("storage: change the role of the copy: %w", err)
		}
	}
	d.kept = kept
	return durable.SyncDir(d.dir)
}
