package storage

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// This file merges the staging overlays of a resync into the replica's images, while commits continue. staging.go
// describes the phases.

const (
	// mergeStepSize is the number of clusters that a commit may have to wait for.
	mergeStepSize = 64
	// mergeBatchSize is the number of clusters between two flushes. It bounds both the dirty pages and the space that
	// is used twice.
	mergeBatchSize = 16 * mergeStepSize
	// The flush for which commits wait is preceded by up to flushRounds others, until one takes less than quickFlush.
	flushRounds = 5
	quickFlush  = 100 * time.Millisecond
	// mergeRetry is how often a merge that has run out of space, or has failed to read, tries again.
	mergeRetry = time.Second
	// readPatience is how long a merge repeats a failed read. The session then ends, but the copy stays bootable.
	readPatience = 10 * time.Second
)

// errMergePaused means that the file system has rejected a write of the merge. The data is still in the overlays, so
// nothing is lost. ENOSPC from a flush is different, because the kernel drops the pages that it could not write.
var errMergePaused = fmt.Errorf("the merge of a resync cannot continue: %w", unix.ENOSPC)

// Merged reports whether all committed writes are in the disk files, so that Freeze need not wait.
func (d *Disks) Merged() (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.staging == nil, d.broken
}

// merging reports whether the merge has begun and has neither finished nor failed.
func (d *Disks) merging() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.staging != nil && d.staging.phase != collecting && d.broken == nil
}

// merge returns true when the staging overlays are merged, or the copy has failed or was closed. It returns false if it
// has run out of space.
func (d *Disks) merge() (over bool) {
	for d.merging() {
		err := d.mergeStep()
		if err == nil || !d.merging() {
			continue
		}
		if isReadError(err) {
			time.Sleep(mergeRetry)
		} else if !d.space.Load().free(err) {
			return false
		}
	}
	return true
}

func (d *Disks) mergeInBackground() {
	for !d.merge() {
		time.Sleep(mergeRetry)
	}
}

// mergeBatch does the next step of the merge, and reports whether there may be another one.
func (d *Disks) mergeBatch() (more bool) { return d.merging() && d.mergeStep() == nil }

// mergeStep records the switch to the new copy, moves one batch, or ends the merge. An error fails the copy, unless it
// is errMergePaused or a failed read that is worth repeating.
func (d *Disks) mergeStep() (err error) {
	d.syncing.Lock()
	defer d.syncing.Unlock()

	if !d.merging() {
		return nil
	}
	switch s := d.staging; { // From now on, only a holder of d.syncing changes the phase or ends the merge.
	case s.phase == committed:
		err = d.recordStaging()
	case s.disk == len(s.files):
		err = d.endMerge()
	default:
		if err = d.moveBatch(s); s.retriesRead(err) {
			return err
		}
	}

	if err != nil && !errors.Is(err, errMergePaused) {
		_ = d.Fail(fmt.Errorf("merge the resync: %w", err)) // Check reports it
	}
	return err
}

// retriesRead notes the result of a batch, and reports whether it is a failed read that is worth repeating.
func (s *staging) retriesRead(err error) bool {
	if !isReadError(err) {
		s.unreadable = time.Time{}
		return false
	}
	if s.unreadable.IsZero() {
		s.unreadable = time.Now()
	}
	return time.Since(s.unreadable) < readPatience
}

// recordStaging durably replaces the old copy by the new one, before the merge changes any of it.
func (d *Disks) recordStaging() error {
	for range flushRounds { // Each round flushes what was committed during the previous one.
		began := time.Now()
		d.prepareFlushOfAll()
		if err := d.syncFiles(); err != nil {
			return err
		}
		if time.Since(began) < quickFlush {
			break
		}
	}

	// Commits wait from here on. They could otherwise add table entries that reach the device before their data.
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken != nil {
		return d.broken
	}
	if err := errors.Join(syncAll(d.allFiles()), d.mark.Sync()); err != nil {
		return err
	}

	err := d.recordFlush(d.noted.Session, d.until)
	if isFull(err) {
		return errors.Join(errMergePaused, err)
	}
	if err != nil {
		return err
	}

	d.staging.phase, d.staging.base = merging, nil
	n := d.noted
	n.Base = nil
	if err := d.syncMark(n); err != nil {
		return err
	}
	return d.adoptHello()
}

// moveBatch copies some clusters into the replica, flushes them, and only then frees them in the overlay.
func (d *Disks) moveBatch(s *staging) error {
	from, to := s.files[s.disk], d.files[s.disk]
	size := d.disks[s.disk].Size
	last := divideUp(size, cluster)
	d.readAhead(from, from.place(s.next*cluster), mergeBatchSize*cluster)
	var moved []extent
	for count := 0; count < mergeBatchSize && s.next < last; {
		// A commit adds no table entries during the merge, so the search needs no lock.
		s.next = max(s.next, min(from.nextTable(s.next/perTable)*perTable, last))
		if s.next == last {
			break
		}

		next, n := s.next, 0
		d.mu.Lock()
		err := d.unlessEvicted(s.disk, func() (err error) {
			next, n, err = from.copyTo(to, size, s.next)
			return err
		})
		endChange(to)
		d.mu.Unlock()
		if n > 0 {
			moved = append(moved, extent{s.next * cluster, (next - s.next) * cluster})
		}

		s.next, count = next, count+n
		if isFull(err) && count == 0 {
			return errors.Join(errMergePaused, err)
		}
		if isFull(err) { // Freeing the clusters so far makes space for the next ones.
			break
		}
		if err != nil {
			return err
		}
	}

	if s.next == last {
		s.disk, s.next = s.disk+1, 0
	}
	if len(moved) == 0 {
		return nil
	}
	d.prepareFlush(to)
	if err := to.sync(); err != nil {
		return err
	}
	return d.free(from, moved)
}

// free durably removes merged ranges from a staging overlay's tables, and then frees their blocks.
func (d *Disks) free(staged *diskFile, moved []extent) error {
	uncover := func(here, sectors uint64) uint64 { return here &^ sectors }
	for _, e := range moved {
		d.mu.Lock()
		staged.beginChange()
		err := staged.overlay.change(staged.File, e.offset, e.length, uncover)
		endChange(staged)
		d.mu.Unlock()
		if err != nil {
			return err
		}
	}

	if err := staged.sync(); err != nil { // a hole that is still covered would read as zeroes
		return err
	}
	for _, e := range moved {
		if err := staged.punch(staged.place(e.offset), int64(e.length)); err != nil {
			return err
		}
	}
	return nil
}

// endMerge removes the overlays once the mark no longer refers to them.
func (d *Disks) endMerge() error {
	var overlays []*diskFile
	defer func() { closeAll(overlays) }() // Commits need not wait for this.
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.check(); err != nil {
		return err
	}
	n := d.noted
	n.Boot, n.Later = n.Boot+n.Later, ""
	if err := d.syncMark(n); err != nil {
		return err
	}
	overlays = d.endStaging()
	return nil
}
