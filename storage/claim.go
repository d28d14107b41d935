package storage

import "syscall"

// This file connects an open copy to the accounts of its file systems (see space.go).

// Use makes a claim the copy's own, and Close releases it. The first commit raises it to PriorityReplica. Until then, a
// claim with a higher priority can evict the copy, which fails it.
func (d *Disks) Use(c *Claim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space.Store(c)
	c.update(func() { c.end = d.finishEviction })
	d.noteUsage()
}

// noteUsage tells the copy's claim how much space the files use, and which may be evicted. The caller holds d.mu.
func (d *Disks) noteUsage() {
	c, used := d.space.Load(), map[FileSystem]int64{}
	for _, f := range d.allFiles() {
		if stat, err := f.Stat(); err == nil {
			used[f.fileSystem()] += stat.Sys().(*syscall.Stat_t).Blocks * statBlock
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
