package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Check returns a *FailedError if a write or flush has failed, including a write-back that the kernel did in the
// background, or if a file was deleted, replaced, truncated, rolled back or restored. Call it regularly, because
// it detects a restore by the writes since its last call.
func (d *Disks) Check() error {
	d.compareSamples()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.check()
}

// compareSamplesBriefly is for a failover, which must not wait for a stalled device.
func (d *Disks) compareSamplesBriefly() {
	ctx, cancel := context.WithTimeout(context.Background(), 250*time.Millisecond)
	defer cancel()
	_, _, _ = wait.Call(ctx, func() (any, error) { d.compareSamples(); return nil, nil })
}

// check is the part of Check that does not wait for the device. The caller holds d.mu. It fails the copy if it
// finds a problem.
func (d *Disks) check() error {
	d.noteEviction()
	if d.broken != nil {
		return d.broken
	}
	var unmounted error
	for i, f := range d.allFiles() {
		path, fail := d.Path(i%len(d.disks)), d.fail
		if i >= len(d.disks) {
			path, fail = path+stagingSuffix, d.failWrite
		}
		if err := f.writeBackError(); err != nil {
			return fail(err)
		}
		if err := f.checkRollback(); err != nil && !d.kept {
			return fail(err)
		}
		if d.kept && f.baseHoles != nil { // It is deleted once it has been merged into the owner's image.
			continue
		}
		if err := checkPath(path, f.opened); errors.Is(err, errUnmounted) {
			unmounted = err
		} else if err != nil {
			return fail(err)
		}
	}

	if err := d.checkMetadata(); err != nil {
		return d.fail(err)
	}
	if unmounted != nil { // No guest could be started from the images now, but they keep their data.
		d.setBroken(&FailedError{Cause: unmounted})
	}
	return d.broken
}

// Commits check the files once in checkInterval, after a burst of checkBurst.
const checkInterval, checkBurst = 10 * time.Millisecond, 100

// checkUnlessBusy is check for a commit. That takes three system calls for each disk, and costs more than the writes of a
// small commit. It only finds damage that has already ruined the copy, so a short delay loses nothing more. A failover, a
// flush and a seal always check.
func (d *Disks) checkUnlessBusy() error {
	if d.checks.Allow() {
		return d.check()
	}
	return d.broken
}

// checkMetadata returns an error if the mark or the hello of an open replica has disappeared. Without the mark, a
// replica would pass for a primary copy.
func (d *Disks) checkMetadata() error {
	mark, err := d.mark.Stat()
	if err != nil || d.kept { // A mark that cannot be examined proves nothing.
		return nil
	}
	if err := checkPath(filepath.Join(d.dir, replicaMark), mark); err != nil {
		return err
	}

	_, err = os.Stat(string(helloIn(d.dir, "")))
	if d.described && !d.baseUnchanged() && errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// checkPath returns an error if path no longer leads to the whole file. Writes to a deleted file succeed, but are lost
// when it is closed. A path that cannot be examined proves nothing.
func checkPath(path string, opened os.FileInfo) error {
	switch now, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		if err := checkMounted(path); err != nil {
			return err
		}
		return fmt.Errorf("%s was deleted", DataOf(path))
	case err == nil && (!os.SameFile(now, opened) || now.Size() < opened.Size()):
		return fmt.Errorf("%s was replaced or truncated", DataOf(path))
	}
	return nil
}
