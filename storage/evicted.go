package storage

import "os"

// unlessEvicted runs a write to a disk's image or to its staging overlay. An image that an eviction has emptied must
// not regain its size, because it would then pass for an unfinished copy that can be resumed. The caller holds d.mu.
func (d *Disks) unlessEvicted(disk int, write func() error) error {
	if d.copied {
		return write()
	}
	c := d.space.Load()
	gate := c.gate(d.files[disk].fileSystem())
	gate.Lock()
	defer gate.Unlock()

	if c.evicted.Load() {
		return errEvicted
	}
	return write()
}

// expendable returns the files that hold nothing bootable, by file system. The caller holds d.mu.
func (d *Disks) expendable() map[FileSystem][]*os.File {
	files := d.allFiles()
	if d.whole && !d.noted.Partial {
		if d.staging == nil || d.staging.phase != collecting {
			return nil
		}
		files = d.staging.files
	}

	found := map[FileSystem][]*os.File{}
	for _, f := range files {
		found[f.fileSystem()] = append(found[f.fileSystem()], f.File)
	}
	return found
}

// noteEviction fails the copy if its claim has been evicted. The caller holds d.mu.
func (d *Disks) noteEviction() {
	if !d.space.Load().evicted.Load() {
		return
	}
	if d.broken == nil {
		d.setBroken(&FailedError{Cause: errEvicted})
	}
	d.whole = d.whole && !d.noted.Partial
}

// finishEviction closes an evicted copy, and frees the rest of its space. A stale replica under a staged resync stays
// intact.
func (d *Disks) finishEviction() {
	defer d.lockBoth()()
	if d.mark == nil { // Close came first. The directory may have a new owner.
		return
	}
	d.noteEviction()
	if !d.whole {
		for _, f := range d.files {
			_ = f.Truncate(0) // Removing the file frees its space too, unless a standby has it open.
		}
	}
	_ = d.close() // The owner's Close tries again.
}
