package storage

import (
	"syscall"
	"time"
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
