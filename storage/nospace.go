package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"
)

// mergeWait is how long a write waits for a merge to free space. The primary gives up after 4 s.
const mergeWait = 2 * time.Second

// withSpace calls write again after a lack of space, for as long as space can be freed.
func (d *Disks) withSpace(write func() error) error {
	deadline := time.Now().Add(mergeWait)
	for {
		merging := d.merging()
		err := write()
		if !isFull(err) {
			return err
		}

		if d.space.Load().free(err) {
			continue
		}
		if merging && time.Now().Before(deadline) {
			time.Sleep(mergeWait / 100)
			continue
		}
		if merging || !d.lastResort(err) {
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

// free is freeOn for the file system on which a write has failed.
func (c *Claim) free(full error) bool {
	on, known := fileSystemOfError(full)
	return known && c.freeOn(on)
}

// mayGiveUp reports whether the claim's owner may give up its stale replica after a write has failed.
func (c *Claim) mayGiveUp(full error) bool {
	if c.giveUp == nil {
		return true
	}
	on, known := fileSystemOfError(full)
	return known && c.giveUp(on)
}

func fileSystemOfError(err error) (on FileSystem, known bool) {
	failed, known := errors.AsType[*fs.PathError](err)
	if !known {
		return 0, false
	}
	return FileSystemOf(failed.Path), true
}

// freeOn deletes a copy that is not open, or else evicts a claim. It reports whether there was anything to free. The
// caller must hold no lock of a copy.
func (c *Claim) freeOn(on FileSystem) bool {
	var own Priority
	c.update(func() { own = c.priority })
	return c.reclaim != nil && c.reclaim(on, own) || c.evictOn(on)
}

func errReserved(f *diskFile) error {
	cause := fmt.Errorf("%w: the rest is reserved for the host", unix.ENOSPC)
	return &fs.PathError{Op: "write", Path: f.Name(), Err: cause}
}

// isFull reports whether a write was rejected for lack of space, without harm to the copy.
func isFull(err error) bool { return errors.Is(err, unix.ENOSPC) && !errors.Is(err, ErrBroken) }
