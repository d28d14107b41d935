package storage

import (
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// This file connects an open copy to the account of its file system (see space.go).

// mergeWait is how long a write waits for a merge to free space. The primary gives up after 4 s.
const mergeWait = 2 * time.Second

// Use makes a claim the copy's own, and Close releases it. The first commit raises it to PriorityReplica. Until then, a
// claim with a higher priority can evict the copy, which fails it.
func (d *Disks) Use(c *Claim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space.Store(c)
	d.noteUsage()
	c.onEviction(d.evict)
}

func (d *Disks) noteUsage() {
	var used int64
	for _, f := range d.allFiles() {
		if stat, err := f.Stat(); err == nil {
			used += stat.Sys().(*syscall.Stat_t).Blocks * 512
		}
	}
	d.space.Load().used.Store(used)
}

// evict ends a seed or a resync, and frees its space. A stale replica under a staged resync stays intact.
func (d *Disks) evict() {
	defer d.lockBoth()()
	if d.copied || d.mark == nil { // The first commit or Close came first. The directory may have a new owner.
		return
	}
	if d.broken == nil {
		d.setBroken(&FailedError{Cause: errEvicted})
	}
	if d.whole = d.whole && !d.noted.Partial; !d.whole {
		for _, f := range d.files {
			_ = f.Truncate(0) // Deleting the file frees nothing while a standby has it open.
		}
	}
	_ = d.close() // The owner's Close tries again.
}

// withSpace calls write again after a lack of space, for as long as space can be freed. The last resort is to give up
// the stale replica under a staged resync.
func (d *Disks) withSpace(write func() error) error {
	deadline := time.Now().Add(mergeWait)
	for {
		merging := d.merging()
		switch err := write(); {
		case !isFull(err):
			return err
		case d.space.Load().free() || d.giveUpOlder():
		case merging && time.Now().Before(deadline):
			time.Sleep(mergeWait / 100)
		default:
			return err
		}
	}
}

// reserve makes sure that writes will fit when they are applied, together with the bytes that are already staged. It
// allocates their blocks only if space is scarce, because that takes longer than the writes. It needs no lock. files
// are the images, optionally followed by their staging overlays.
//
// Overwriting a block takes space too if the block is shared with a clone, or if the write goes to a staging overlay.
// Once the writes might not all fit, only those are accepted that provably take none.
func (d *Disks) reserve(files []*diskFile, payload []byte, staged int, toOverlay bool) error {
	before, err := d.space.Load().available()
	if err != nil || before > plenty {
		return err
	}
	tight := before < int64(staged+len(payload))
	if tight && (toOverlay || copiesOnWrite(d.dir)) {
		return errReserved(d.dir)
	}
	err = wire.ParseDisk(payload, func(w wire.DiskWrite) error {
		for i := w.Disk; i < len(files); i += len(d.disks) {
			if err, failed := errors.AsType[*os.PathError](files[i].reserve(w, tight)); failed { // Or it was closed.
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if after, err := d.space.Load().available(); err != nil || after < before && (tight || after < 0) {
		return errors.Join(err, errReserved(d.dir))
	}
	return nil
}
