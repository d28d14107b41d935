package storage

import (
	"cmp"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/storage/internal/backlog"
)

// This file hands the changed pages of images to their devices, in the steps that package backlog chooses.

// writeBackInterval lets the writes of frequent commits reach the device together.
const writeBackInterval = 10 * time.Millisecond

// queues maps each FileSystem to its *backlog.Queue. An entry can stay, because its measurements expire.
var queues sync.Map

func (f *diskFile) queue() *backlog.Queue {
	q, _ := queues.LoadOrStore(f.on, new(backlog.Queue))
	return q.(*backlog.Queue)
}

// WriteBack makes the kernel start writing the files, so that the next flush has little left to do. It does not wait.
func (d *Disks) WriteBack() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		d.writeBack(f)
	}
}

// writeBack writes what has changed in a file, so that little is left to do when the guest runs from it. That waits for
// the device, and a commit must not. So it is done in a goroutine of its own, at most one for each file.
func (d *Disks) writeBack(f *diskFile) {
	if mutant.Is(mutant.SkipFlush) || f.changes.Add(1) > 1 {
		return
	}
	go func() {
		// An error is recorded immediately, because the kernel would not repeat it to the next process.
		steps := stepper{f, func() { _ = d.Check() }}
		for seen := int32(1); seen > 0; seen = f.changes.Add(-seen) {
			for left := true; left; time.Sleep(writeBackInterval) {
				left = f.dirty.WriteBack(f.queue(), steps)
			}
		}
	}()
}

// prepareFlush writes most of the files' changes in steps, because a flush would put all of them into the device's
// queue. The caller must not hold d.mu. A failover does without it.
func (d *Disks) prepareFlush(files ...*diskFile) {
	d.mu.Lock()
	ended := d.ended
	d.mu.Unlock()
	if ended {
		return
	}
	for _, f := range files {
		f.prepareFlush(func() { _ = d.Check() }) // The flush returns the error too.
	}
}

// prepareFlushOfAll is prepareFlush for all files.
func (d *Disks) prepareFlushOfAll() {
	d.mu.Lock()
	files := d.allFiles()
	d.mu.Unlock()
	d.prepareFlush(files...)
}

func (f *diskFile) prepareFlush(failed func()) {
	if !mutant.Is(mutant.SkipFlush) {
		f.dirty.PrepareFlush(f.queue(), stepper{f, failed})
	}
}

// stepper is a diskFile as a backlog.File.
type stepper struct {
	file   *diskFile
	failed func() // is called after an error has been kept
}

// StartRange consumes no write-back error, so the next wait, poll or flush reports it.
func (s stepper) StartRange(at, length int64) {
	_ = s.file.control("write back", func(fd int) error { return unix.SyncFileRange(fd, at, length, unix.SYNC_FILE_RANGE_WRITE) })
}

// AwaitRange consumes the error of the polling descriptor, and keeps it in unreported.
func (s stepper) AwaitRange(at, length int64) {
	f, kept := s.file, false
	_ = control(f.poll, "write back", func(fd int) error { // The inode keeps its number until this returns.
		err := unix.SyncFileRange(fd, at, length, unix.SYNC_FILE_RANGE_WAIT_AFTER)
		if kept = err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, errors.ErrUnsupported); kept {
			unreported.Store(inodeOf(f.opened), &os.PathError{Op: "write back", Path: f.Name(), Err: err})
		}
		return err
	})
	if kept {
		s.failed()
	}
}

// unreported maps an inode to a write-back error that only AwaitRange has seen. The kernel hides such an error from
// descriptors that are opened later, and Close does not wait for a step. So the error has to outlast its diskFile.
var unreported sync.Map

type inode struct{ device, number uint64 }

func inodeOf(file os.FileInfo) inode {
	stat := file.Sys().(*syscall.Stat_t)
	return inode{stat.Dev, stat.Ino}
}

// takeUnreported returns the error that was kept for a file, once.
func takeUnreported(file os.FileInfo) error {
	kept, _ := unreported.LoadAndDelete(inodeOf(file))
	err, _ := kept.(error)
	return err
}

// writeBackError reports whether the kernel has failed to write a part of the file. It does not wait for the device.
func (f *diskFile) writeBackError() error {
	const beyondEnd = 1 << 62 // there is nothing to wait for in this range, but the call still reports errors
	return f.awaitRange(beyondEnd, 1, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
}

// awaitRange calls sync_file_range, and consumes the write-back error that it reports.
func (f *diskFile) awaitRange(at, length int64, flags int) error {
	err := control(f.poll, "write back", func(fd int) error { return unix.SyncFileRange(fd, at, length, flags) })
	if err = cmp.Or(takeUnreported(f.opened), err); errors.Is(err, errors.ErrUnsupported) || mutant.Is(mutant.IgnoreFlushError) {
		return nil
	}
	return err
}

// flushThrough flushes the file through one of its descriptors.
func (f *diskFile) flushThrough(descriptor *os.File, flush func(fd int) error) error {
	if mutant.Is(mutant.SkipFlush) {
		return nil
	}
	f.dirty.Forget()
	err := control(descriptor, "flush", flush)
	if err = cmp.Or(takeUnreported(f.opened), err); mutant.Is(mutant.IgnoreFlushError) {
		return nil
	}
	return err
}
