package storage

import (
	"fmt"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// This file maintains the version of an open image, and detects that the image has returned to an older one.
// imageversion.go describes the evidence. It never looks at the image's times.

// advance raises the count, and publishes it with the samples that are true until the next call.
func (f *diskFile) advance(s samples) {
	_ = f.checkRollback() // The new count would hide it.
	v := imageVersion{Count: f.version.Load().Count, Samples: s}
	next := strconv.AppendUint(nil, v.Count+1, 10)
	if f.control("count a change of", func(fd int) error { return unix.Fsetxattr(fd, countAttribute, next, 0) }) == nil {
		v.Count++ // A write does not depend on the attribute.
	}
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
	if f.held.without(w) != f.held && f.lacks(f.held) { // The write would destroy the evidence.
		f.rolledBack.Store(true)
	}
	f.samples, f.held = f.samples.without(w), f.held.without(w)
	err := write()
	if err == nil && f.overlay == nil {
		if f.samples = f.samples.with(w); f.held == (samples{}) {
			f.held = f.samples
		}
	}
	return err
}

// lacks reports whether the file lacks one of the sampled writes. A failed read proves nothing.
func (f *diskFile) lacks(sets ...samples) bool {
	return slices.ContainsFunc(slices.Compact(sets), func(s samples) bool { differs, _ := s.differFrom(f); return differs })
}

// compareSamples reads the samples of the last writes, and those that were the last at its previous call. It waits for
// the device without holding d.mu.
func (d *Disks) compareSamples() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.allFiles() {
		held, last := f.held, f.samples
		d.mu.Unlock()
		suspect := f.lacks(held, last)
		d.mu.Lock()
		if suspect && !d.handedOver && f.lacks(f.held, f.samples) { // A commit may have explained it meanwhile.
			f.rolledBack.Store(true)
		}
		f.held = f.samples
	}
}

// checkRollback returns an error if the file has been rolled back or restored since it was opened. It needs no lock.
func (f *diskFile) checkRollback() error {
	known := f.version.Load().Count
	if count, err := readCount(f.File); err == nil && count < known {
		f.rolledBack.Store(true)
	}
	if f.rolledBack.Load() {
		return fmt.Errorf("%s %w", f.Name(), errAltered)
	}
	return nil
}
