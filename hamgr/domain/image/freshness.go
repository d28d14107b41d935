package image

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// freshness is the result of comparing an image with the recorded newest image of the same disk.
type freshness int

const (
	outdated     freshness = iota // it lacks data, or nothing suggests that it has all of it
	undecided                     // it may continue the newest image, or be an older one; only the user knows
	writtenLater                  // it is another file that continues the newest image, or takes its place
	upToDate                      // it is the newest image, or a replica that hamgr has made since
)

// freshness compares the image at other with the newest image. If a QEMU is writing to other, started is its start
// time: modifications since then say nothing about what the file contained before.
func (c comparison) freshness(newest, other string, started time.Time) freshness {
	switch {
	case SameImage(newest, other), virt.GenerationOf(c.diskDir, other) > c.record.Generation:
		return upToDate
	case SameImage(c.record.Readdressed[newest], other):
		return upToDate
	case onOtherServers(newest, other):
		return undecided
	case slices.ContainsFunc(c.record.Older, func(older string) bool { return SameImage(older, other) }):
		return outdated
	case c.record.mayHaveMissed(other) && c.wasGivenUp(newest):
		return writtenLater
	case !filepath.IsAbs(newest) || !filepath.IsAbs(other): // Only QEMU can open such an image.
		return outdated
	}
	return c.compareFiles(newest, other, started)
}

// wasGivenUp reports whether the guest has been replicated without an image, or the user has deleted it.
func (c comparison) wasGivenUp(path string) bool {
	if virt.GenerationOf(c.diskDir, path) == 0 {
		return false
	}
	if _, answer := c.examine(path); answer.State == storageid.Gone {
		return true
	}
	detached, _ := storage.Detached(filepath.Dir(path)) // An error proves nothing.
	return slices.Contains(detached, path)
}

// compareFiles is freshness for two different paths.
func (c comparison) compareFiles(newest, other string, started time.Time) freshness {
	otherStat, err := statImage(context.Background(), other)
	if err != nil {
		return outdated
	}

	newestStat, answer := c.examine(newest)
	switch {
	case answer.State != storageid.Present:
		return c.compareWithRecord(newest, other, otherStat, answer.State == storageid.Gone)
	case os.SameFile(newestStat, otherStat):
		return upToDate
	case !otherStat.Mode().IsRegular() && c.wasRenamed(newest, other): // It is a second path to one volume.
		return writtenLater
	case isCopyOf(contentOf(newestStat), otherStat):
		return writtenLater
	case !c.looksLater(newestStat, other, otherStat, started):
		return outdated
	case c.expectsOtherImage(other, newestStat.ModTime()), isOverlayOn(other, newest):
		return writtenLater
	}
	return undecided // An old image that was copied without its times looks like a new copy of the newest one.
}

// compareWithRecord is compareFiles for a newest image that is not in its place.
func (c comparison) compareWithRecord(newest, other string, otherStat fs.FileInfo, gone bool) freshness {
	recorded := c.record.Contents[newest]
	beforeMerge := content{Modified: recorded.Modified - int64(time.Minute)} // A merge empties the overlay last.
	switch {
	case c.wasRenamed(newest, other), isCopyOf(recorded, otherStat):
		return writtenLater
	case !gone, beforeMerge.isNewerThan(otherStat) && c.wasProtected():
		return outdated
	}
	return writtenLater // The newest image was converted, or was merged into the other one.
}

// isCopyOf reports whether a file is a copy that was given the times of its source. Setting them changes the inode
// later, which tells the copy from a file that was merely written in the same tick of the clock.
func isCopyOf(source content, info fs.FileInfo) bool {
	changed := time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
	return info.Mode().IsRegular() && source.matches(info) && !changed.Equal(info.ModTime())
}

// looksLater reports whether the times of a file allow that it was made from the newest image. They never prove it.
func (c comparison) looksLater(newestStat fs.FileInfo, other string, otherStat fs.FileInfo, started time.Time) bool {
	switch {
	case !otherStat.Mode().IsRegular(), !otherStat.ModTime().After(newestStat.ModTime()):
		return false
	case slices.Contains(c.record.Undecided, other), createdAfter(other, newestStat.ModTime()):
		return true
	}
	return newestStat.Mode().IsRegular() && (started.IsZero() || !otherStat.ModTime().After(started))
}

// wasProtected is false for a guest that the cluster does not know, or that has only the name of one that it knows.
func (c comparison) wasProtected() bool {
	return c.last.Host != "" && (c.last.UUID == "" || c.last.UUID == c.uuid)
}

// expectsOtherImage reports whether the guest's history explains an image that was written after the newest one.
func (c comparison) expectsOtherImage(path string, lastWrite time.Time) bool {
	switch {
	case c.last.Host == "", c.sharedAndCurrent, c.run.Reverted:
		return true
	case c.wasProtected():
		return false
	}
	// A new guest has taken the name, unless a tool has only changed the UUID, and the whole pool has been copied.
	dir, err := storageid.Identify(context.Background(), filepath.Dir(path))
	return err == nil && dir.File.Born <= lastWrite.UnixNano()
}

// isOverlayOn reports whether base is known to be a backing file of an image, as after an external snapshot.
func isOverlayOn(path, base string) bool {
	found, _ := storageid.Call(context.Background(), "the backing files of "+path, func() (bool, error) {
		chain, err := backingChains([]string{path})
		return slices.Contains(chain, base) || slices.Contains(chain, storage.DataOf(base)), err
	})
	return found
}

// createdAfter reports whether path is a regular file whose creation time is known and is later than t.
func createdAfter(path string, t time.Time) bool {
	st, err := storageid.Call(context.Background(), path, func() (st unix.Statx_t, err error) {
		err = asuser.OrOwner(path, func() error {
			return unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_TYPE, &st)
		})
		return st, err
	})
	known := err == nil && st.Mask&unix.STATX_BTIME != 0 && st.Mode&unix.S_IFMT == unix.S_IFREG
	return known && time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).After(t)
}
