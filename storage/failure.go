package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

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

// Check returns a *FailedError if a write or flush has failed, including a write-back that the kernel did in the
// background. It does not wait for the device.
func (d *Disks) Check() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.check()
}

func (d *Disks) check() error {
	if d.broken != nil {
		return d.broken
	}
	for _, f := range d.files {
		if err := f.writeBackError(); err != nil {
			return d.fail(err)
		}
	}
	if d.staging == nil {
		return nil
	}
	for _, f := range d.staging.files {
		if err := f.writeBackError(); err != nil {
			return d.failWrite(err)
		}
	}
	return nil
}

// Fail durably marks the copy as Failed, and returns the error that all further operations return. The files stay, as a
// source for a checksum resync.
func (d *Disks) Fail(cause error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fail(cause)
}

func (d *Disks) fail(cause error) error {
	if d.broken != nil {
		return d.broken
	}
	return d.stop(&FailedError{Cause: cause, Unrecorded: !d.markFailed(cause)})
}

// failWrite fails the session. The old copy of a resync stays usable if only its staging overlays are affected.
func (d *Disks) failWrite(cause error) error {
	if d.staging != nil && d.staging.phase == collecting {
		return d.stop(&FailedError{Cause: cause})
	}
	return d.fail(cause)
}

// failInitialWrite handles a write error before the first commit. A full file system rejects a write without losing
// anything, so that only ends the session.
func (d *Disks) failInitialWrite(err error) error {
	if errors.Is(err, unix.ENOSPC) {
		return err
	}
	return d.failWrite(err)
}

func (d *Disks) stop(err *FailedError) error {
	d.broken = err
	d.end()
	close(d.fails)
	return d.broken
}

// markFailed records a failure in two ways, because either may not reach a device that is failing. One is enough.
func (d *Disks) markFailed(cause error) (recorded bool) {
	if !d.whole {
		return true // the mark is empty, so the copy claims nothing
	}
	f, created := os.OpenFile(filepath.Join(d.dir, failedName), os.O_WRONLY|os.O_CREATE, 0o600)
	if created == nil {
		defer f.Close()
		created = durable.SyncDir(d.dir)
		if _, err := fmt.Fprintln(f, cause); err == nil {
			_ = f.Sync() // the cause is only for display
		}
	}
	// Older versions know only the mark and the flush record.
	spoiled := d.syncMark(note{Moment: wire.Moment{Epoch: d.noted.Epoch}})
	_ = flushRecordIn(d.dir).Remove() // the spoiled mark already voids it
	return created == nil || spoiled == nil
}

// Spoil marks a replica as Failed because a process that may write to it could not be stopped.
func (d *Disks) Spoil() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.kept && len(d.disks) > 0 {
		_ = d.fail(errors.New("a QEMU process that has the disks open could not be stopped")) // Check reports it
	}
}
