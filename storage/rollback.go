package storage

import (
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// This file maintains the version of an open image, and detects that the image has returned to an older one.
// imageversion.go describes the evidence.

// currentVersion returns the version with the times that the file has now, if it can be examined.
func (f *diskFile) currentVersion() imageVersion {
	v := *f.version.Load()
	var stat unix.Stat_t
	if f.control("stat", func(fd int) error { return unix.Fstat(fd, &stat) }) != nil {
		return v
	}
	return v.withStat(stat)
}

// advance raises the count, and publishes it with the samples that are true until the next call.
func (f *diskFile) advance(s samples) {
	noticeRollback(f) // The new count would hide it.
	v := f.currentVersion()
	next := strconv.AppendUint(nil, v.Count+1, 10)
	if f.control("count a change of", func(fd int) error { return unix.Fsetxattr(fd, countAttribute, next, 0) }) == nil {
		v.Count++ // A write does not depend on the attribute.
	}
	v.Samples = s
	f.version.Store(&v)
}

// beginChange precedes each write. The caller holds Disks.mu, and calls endChange before it releases that.
func (f *diskFile) beginChange() {
	if !f.changing {
		f.changing = true
		f.advance(samples{})
	}
}

// endChange completes the changes that have begun.
func endChange(files ...*diskFile) {
	for _, f := range files {
		if f.changing {
			f.changing = false
			f.advance(f.samples)
		}
	}
}

// change runs a write, and keeps the samples true. An overlay has none, because a merge frees its blocks.
func (f *diskFile) change(w wire.DiskWrite, write func() error) error {
	f.beginChange()
	f.samples = f.samples.without(w)
	err := write()
	if err == nil && f.overlay == nil {
		f.samples = f.samples.with(w)
	}
	return err
}

// noticeRollback remembers a rollback for checkRollback. Call it before anything that sets the modification time. It
// needs no lock. A file that cannot be examined proves nothing.
func noticeRollback(files ...*diskFile) {
	for _, f := range files {
		v := f.version.Load()
		count, err := readCount(f.File)
		if err == nil && count < v.Count || f.lacksSamples(v) {
			f.rolledBack.Store(true)
		}
	}
}

// lacksSamples reads the samples of v if the modification time has gone back, once for each such time.
func (f *diskFile) lacksSamples(v *imageVersion) bool {
	now := f.currentVersion()
	if now.Modified >= v.Modified {
		return false
	}
	if !SameTime(v.Modified, now.Modified) {
		f.wentBack.Store(true)
	}
	differs, err := v.Samples.differFrom(f)
	return err == nil && f.version.CompareAndSwap(v, &now) && differs // A concurrent write voids the comparison.
}

// checkRollback returns an error if the file has been rolled back since it was opened.
func (f *diskFile) checkRollback() error {
	if noticeRollback(f); f.rolledBack.Load() {
		return fmt.Errorf("%s %w", f.Name(), errAltered)
	}
	return nil
}

// Doubt returns nil unless the time of an image has gone back, which a backup program causes as well as a restore that
// the samples have missed. Call resolve when a verification that began after this call has compared everything. Until
// then, the next resync compares checksums.
func (d *Disks) Doubt() (resolve func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.inDoubt() {
		return nil
	}
	doubts := d.doubts
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.resolved = doubts
	}
}

// inDoubt takes over the doubts about the files, and reports whether any is unresolved. The caller holds d.mu.
func (d *Disks) inDoubt() bool {
	for _, f := range d.allFiles() {
		if f.wentBack.Swap(false) {
			d.doubts++
		}
	}
	return d.doubts > d.resolved
}
