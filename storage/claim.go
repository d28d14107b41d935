package storage

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// This file connects an open copy to the accounts of its file systems (see space.go).

// mergeWait is how long a write waits for a merge to free space. The primary gives up after 4 s.
const mergeWait = 2 * time.Second

// Use makes a claim the copy's own, and Close releases it. The first commit raises it to PriorityReplica. Until then, a
// claim with a higher priority can evict the copy, which fails it.
func (d *Disks) Use(c *Claim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space.Store(c)
	c.update(func() { c.end = d.finishEviction })
	d.noteUsage()
}

func (d *Disks) noteUsage() {
	c, used := d.space.Load(), map[FileSystem]int64{}
	for _, f := range d.allFiles() {
		if stat, err := f.Stat(); err == nil {
			used[f.fileSystem()] += stat.Sys().(*syscall.Stat_t).Blocks * 512
		}
	}

	expendable := d.expendable()
	c.update(func() {
		c.used = used
		if c.end != nil && !c.evicted.Load() {
			c.expendable = expendable
		}
	})
}

// withSpace calls write again after a lack of space, for as long as space can be freed.
func (d *Disks) withSpace(write func() error) error {
	deadline := time.Now().Add(mergeWait)
	for {
		merging := d.merging()
		switch err := write(); {
		case !isFull(err):
			return err
		case d.space.Load().free(err):
		case merging && time.Now().Before(deadline):
			time.Sleep(mergeWait / 100)
		case merging || !d.lastResort(err):
			return err
		}
	}
}

// lastResort continues a checksum resync without its source, or a staged resync in place. It reports whether the write
// that has failed should be tried again.
func (d *Disks) lastResort(full error) bool {
	d.mu.Lock()
	closed, syncing := d.compare.closeOlder(), !d.copied
	d.mu.Unlock()
	return closed || syncing && d.space.Load().mayGiveUp(full) && d.giveUpOlder()
}

// reserve makes sure that writes will fit when they are applied, together with the bytes that are already staged. It
// needs no lock. files are the images, optionally followed by their staging overlays.
func (d *Disks) reserve(files []*diskFile, payload []byte, staged int, toOverlay, allocate bool) error {
	for i, f := range files {
		if slices.IndexFunc(files, f.isBeside) < i {
			continue
		}
		if err := d.reserveBeside(f, files, payload, staged, toOverlay, allocate); err != nil {
			return err
		}
	}
	return nil
}

func (f *diskFile) isBeside(other *diskFile) bool { return f.fileSystem() == other.fileSystem() }

// reserveBeside is reserve for the writes to the file system of first. It allocates their blocks only if space is scarce,
// because that takes longer than the writes.
//
// Overwriting a block takes space too if the block is shared with a clone, or if the write goes to a staging overlay.
// Once the writes might not all fit, only those are accepted whose blocks could be allocated beforehand.
func (d *Disks) reserveBeside(first *diskFile, files []*diskFile, payload []byte, staged int, toOverlay, allocate bool) error {
	v, err := first.capacity()
	before := d.space.Load().available(v)
	if err != nil || before > plenty {
		return err
	}
	tight, written := before < int64(staged+len(payload)), false
	err = wire.ParseDisk(payload, func(w wire.DiskWrite) error {
		if !first.isBeside(files[w.Disk]) {
			return nil
		}
		if written = true; tight && (toOverlay || v.copiesOnWrite()) {
			return errReserved(first)
		}
		for i := w.Disk; allocate && i < len(files); i += len(d.disks) {
			if err, failed := errors.AsType[*os.PathError](files[i].reserve(w, tight)); failed { // Or it was closed.
				return err
			}
		}
		return nil
	})
	if err != nil || !written {
		return err
	}
	v, err = first.capacity()
	after := d.space.Load().available(v)
	short := after < 0 || tight && after < int64(staged)
	if err == nil && after < before && short {
		return errReserved(first)
	}
	return err
}
