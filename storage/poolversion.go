package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// A pool can be restored from a backup or rolled back without the copy's metadata. Each flush therefore records the
// versions of the images in pools, and Inspect compares them with the files. A sealed copy is pinned while its images
// must have exactly the recorded modification times. Otherwise hamgr itself may have touched them since, and only an
// older time or another file shows a change.
//
// A time does not prove that the content differs. An altered copy is therefore Unclean rather than Failed: an operator
// can still boot it, and a checksum resync can use its blocks.

var errAltered = errors.New("was changed by another program, and may have been restored from a backup")

// noBoot matches no boot ID, so note.fits rejects an unsealed note that contains it.
const noBoot = "none"

// imagesInPools returns the files in pools that have the data of the images.
func (d *Disks) imagesInPools() (files []string) {
	for i := range d.disks {
		if data := DataOf(d.Path(i)); data != d.Path(i) {
			files = append(files, data)
		}
	}
	return files
}

// poolVersions returns the versions of the images in pools.
func (d *Disks) poolVersions() (versions []FileVersion) {
	for _, file := range d.imagesInPools() {
		found, _ := VersionsOf([]string{file}) // Some file systems cannot tell.
		versions = append(versions, found...)
	}
	return versions
}

// changedSince reports whether a file differs from its recorded version, or cannot be examined.
func changedSince(then FileVersion) bool {
	now, err := VersionsOf([]string{then.Path})
	return err != nil || !now[0].SameWrites(then)
}

// pin makes the recorded versions of a sealed replica binding, if its images still have them. The caller holds d.mu,
// and nothing may touch the images any more. The mark is not flushed, because the unpinned one is still valid.
func (d *Disks) pin() error {
	n := d.noted
	if d.mark == nil || !n.Unpinned || d.kept || d.broken != nil {
		return nil
	}
	record, _, err := flushRecordIn(d.dir).Load()
	if err != nil || slices.ContainsFunc(record.Images, changedSince) {
		return err
	}

	n.Unpinned = false
	return d.rewriteMark(n)
}

// withUnpinned returns a copy of n that allows hamgr to touch sealed images in pools, for example to reserve space.
func (d *Disks) withUnpinned(n note) note {
	n.Unpinned = n.Sealed && len(d.imagesInPools()) > 0
	return n
}

// markUnclean durably records that an altered copy is Unclean, because the next flush will record its new versions.
func (d *Disks) markUnclean() error {
	n := d.noted
	n.Sealed, n.Unpinned, n.Boot = false, false, noBoot
	return d.syncMark(n)
}

// checkVersions makes a Consistent replica Unclean if another program has changed an image in a pool. markTime is the
// modification time of its mark.
func (i *Info) checkVersions(markTime time.Time) {
	// Older releases do not unpin a copy. If they were interrupted after a seal, the record is that of an earlier commit.
	pinned := i.note.Sealed && !i.note.Unpinned && markTime.Sub(i.flushed.Until) <= time.Microsecond

	for _, path := range i.Files {
		data := DataOf(path)
		same := func(v FileVersion) bool { return filepath.Base(v.Path) == filepath.Base(data) }
		index := slices.IndexFunc(i.flushed.Images, same)
		if index < 0 {
			continue
		}
		var now unix.Statx_t
		if err := unix.Statx(unix.AT_FDCWD, data, 0, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &now); err != nil {
			i.State, i.Until = Unknown, time.Time{}
			i.Err = &fs.PathError{Op: "stat", Path: data, Err: err}
			return
		}
		if !isAltered(i.flushed.Images[index], now, pinned) {
			continue
		}

		i.State, i.Altered = Unclean, true
		i.Err = fmt.Errorf("%s %w", data, errAltered)
		i.FlushedAt = slices.MinFunc([]time.Time{i.FlushedAt, timeOf(now.Mtime)}, time.Time.Compare)
		i.Until = i.FlushedAt
	}
}

// isAltered reports whether hamgr's own writes cannot explain the difference between a file and its recorded version.
// A file that was copied with its modification time counts as the same, even if the tool has kept only whole seconds.
func isAltered(then FileVersion, now unix.Statx_t, pinned bool) bool {
	recorded, modified := time.Unix(0, then.Modified), timeOf(now.Mtime)
	switch {
	case modified.Equal(recorded), modified.Equal(recorded.Truncate(time.Second)):
		return false
	case now.Ino != then.Inode:
		return true
	case pinned && now.Size == uint64(then.Size): // Otherwise a resync may have grown it.
		return true
	}
	// No backup of a file is older than the file. Such a time comes from a clock that was set back.
	return modified.Before(recorded) && !modified.Before(timeOf(now.Btime))
}

func timeOf(t unix.StatxTimestamp) time.Time { return time.Unix(t.Sec, int64(t.Nsec)) }
