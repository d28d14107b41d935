package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file records the I/O errors of a replica. The first failed write or flush is final, because the kernel may have
// dropped the data. The error is kept in Disks.broken, and all later operations return it. It is also recorded on disk,
// so that nobody boots the guest from these files. A failed read loses nothing, and is not recorded.

// FailedError is the first failed write or flush of a copy. It matches ErrBroken.
type FailedError struct {
	Cause error
	// Unrecorded means that the file system did not accept the record of the failure either. The copy can look intact
	// after a remount, so the caller has to remember the failure elsewhere.
	Unrecorded bool
}

func (e *FailedError) Error() string {
	return "storage: the copy of the disks has failed: " + e.Cause.Error()
}

// Unwrap returns ErrBroken and the cause.
func (e *FailedError) Unwrap() []error { return []error{ErrBroken, e.Cause} }

// Failed returns a channel that is closed when the copy has failed. Check then returns the cause.
func (d *Disks) Failed() <-chan struct{} { return d.fails }

// Fail durably marks the copy as Failed, and returns the error that all further operations return. The files stay, as a
// source for a checksum resync.
func (d *Disks) Fail(cause error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fail(cause)
}

// fail is Fail for a caller that holds d.mu.
func (d *Disks) fail(cause error) error {
	d.noteEviction()
	switch {
	case d.broken == nil && d.staging != nil && isReadError(cause):
		// The files are as a killed process would leave them.
		d.setBroken(&FailedError{Cause: cause})
	case d.broken == nil:
		d.setBroken(&FailedError{Cause: cause, Unrecorded: !d.markFailed(cause)})
	case isReadError(d.broken) && !isReadError(cause) && !IsUnmounted(cause) && d.mark != nil:
		d.failAgain(cause) // A flush that was under way has lost data.
	case IsUnmounted(d.broken) && isDamage(cause) && d.mark != nil:
		d.failAgain(cause)
	}
	return d.broken
}

// failAgain records damage to a copy that a read error or an unmount had left intact. The caller holds d.mu.
func (d *Disks) failAgain(cause error) {
	d.broken = &FailedError{Cause: cause, Unrecorded: !d.markFailed(cause)}
}

// isDamage reports whether an error means more than that a file could not be reached or read.
func isDamage(err error) bool {
	return !IsUnmounted(err) && !isReadError(err) && !errors.Is(err, fs.ErrNotExist)
}

// isReadError reports whether a file that exists could not be opened or read.
func isReadError(err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	return ok && (failed.Op == "read" || failed.Op == "open") && !errors.Is(err, fs.ErrNotExist)
}

// failWrite is like fail, but does not record the failure on disk if the write went to a staging overlay before the
// first commit of a resync (see staging.go). The images are untouched then, and stay usable as an older copy.
func (d *Disks) failWrite(cause error) error {
	d.noteEviction()
	if d.broken == nil && d.staging != nil && d.staging.phase == collecting {
		d.setBroken(&FailedError{Cause: cause})
		return d.broken
	}
	return d.fail(cause)
}

// afterInitialWrite handles the result of a write before the first commit. A full file system rejects a write without
// losing anything, so that does not fail the copy.
func (d *Disks) afterInitialWrite(err error) error {
	if err != nil && !isFull(err) {
		return d.failWrite(err)
	}
	d.hasData = true
	d.noteUsage()
	return err
}

// setBroken stores the final error, drops all uncommitted writes, and wakes those who wait on Failed.
func (d *Disks) setBroken(err *FailedError) {
	d.broken = err
	d.end()
	close(d.fails)
}

// markFailed records a failure on disk, and reports whether that has worked. It both creates the file failedName and
// invalidates the mark, because a failing device may accept only one of them. Either is enough.
func (d *Disks) markFailed(cause error) (recorded bool) {
	if !d.whole {
		return true // a replica without a commit is never booted, so there is nothing to record
	}
	f, fileErr := safepath.OpenFile(filepath.Join(d.dir, failedName), os.O_WRONLY|os.O_CREATE, 0o600)
	if fileErr == nil {
		defer f.Close()
		fileErr = durable.SyncDir(d.dir)
		if _, err := fmt.Fprintln(f, cause); err == nil {
			_ = f.Sync() // the cause is only for display
		}
	}
	// A mark without a session name is invalid. If that cannot be stored either, the missing flush record still keeps
	// the copy from being booted after a reboot.
	markErr := d.syncMark(note{Moment: wire.Moment{Epoch: d.noted.Epoch}})
	_ = flushRecordIn(d.dir).Remove() // it is ignored beside an invalid mark
	return fileErr == nil || markErr == nil
}

// Spoil marks a replica as Failed because a process that may write to it could not be stopped. It does nothing once the
// replica was promoted for the guest to run from.
func (d *Disks) Spoil() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.kept && len(d.disks) > 0 {
		_ = d.fail(errors.New("a QEMU process that has the disks open could not be stopped")) // Check reports it
	}
}
