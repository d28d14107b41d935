package storage

import (
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// awaitWritable waits for whatever is likely to block the writes of an epoch, without holding a lock or changing an
// image. A failover has to wait for a commit that is half applied, but can skip one that is still waiting here.
//
// Writes go to the page cache, so a stalled device mostly blocks them in three ways: a partial write waits for
// the rest of its page, punching a hole waits for the write-back of its range, and every write waits for the journal.
func (d *Disks) awaitWritable(epoch uint64) error {
	d.mu.Lock()
	files := d.files
	var frames [][]byte
	var prefetched <-chan struct{}
	if e := d.epochs[epoch]; e != nil && len(e.frames) > 0 && d.copied {
		frames, d.markBehind = e.frames, true // Rewriting the mark probes the journal.
		prefetched = e.prefetched
	}
	d.mu.Unlock()
	if prefetched != nil {
		<-prefetched
	}

	var probed []*diskFile
	for _, payload := range frames {
		err := wire.ParseDisk(payload, func(w wire.DiskWrite) error {
			// A pool has another journal than the mark.
			if f := files[w.Disk]; f.pool != "" && !slices.Contains(probed, f) {
				probed = append(probed, f)
				// The commit reports errors.
				_ = f.control("touch", func(fd int) error { return unix.Futimes(fd, nil) })
			}
			return files[w.Disk].awaitPunch(w)
		})
		if _, lost := errors.AsType[*os.PathError](err); lost { // Otherwise the file was closed, and the commit fails.
			return d.Fail(err)
		}
	}
	return d.catchUpMark()
}

// awaitPunch writes back the range of a write that will punch a hole.
func (f *diskFile) awaitPunch(w wire.DiskWrite) error {
	if w.Data != nil || w.Length == 0 {
		return nil
	}
	return f.awaitRange(f.place(w.Offset), int64(w.Length), unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
}

// commitTo runs the commit of an epoch between the steps that may wait for the device without delaying a failover.
func commitTo(disks []Disk, epoch uint64, commit func() error) error {
	each := func(step func(*Disks) error) error {
		for _, disk := range disks {
			if d, ok := disk.(*Disks); ok {
				if err := step(d); err != nil {
					return err
				}
			}
		}
		return nil
	}

	if err := each(func(d *Disks) error { return d.awaitWritable(epoch) }); err != nil {
		return err
	}
	if err := each(func(d *Disks) error { return d.space.Load().exempt() }); err != nil {
		return err
	}
	if err := commit(); err != nil {
		return err
	}
	return each((*Disks).catchUpMark)
}
