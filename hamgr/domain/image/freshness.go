package image

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/storage"
)

// freshness is the result of comparing an image with the recorded newest image of the same disk.
type freshness int

const (
	outdated     freshness = iota // it lacks data, or that cannot be ruled out
	writtenLater                  // it is another file that was written later, perhaps a modified copy
	upToDate                      // it is the newest image, or a replica that hamgr has made since
)

// freshness compares the image at other with the newest image. If a QEMU is writing to other, started is its start
// time: modifications since then say nothing about what the file contained before.
func (c comparison) freshness(newest, other string, started time.Time) freshness {
	switch {
	case SameImage(newest, other), virt.GenerationOf(c.diskDir, other) > c.record.Generation:
		return upToDate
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
	if _, answer := c.examine(path); answer.State == presence.Gone {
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
	case answer.State == presence.Gone:
		return writtenLater // The newest image was moved, or was merged into the other one.
	case answer.State != presence.Present && c.wasRenamed(newest, other):
		return writtenLater
	case answer.State != presence.Present:
		return outdated
	case os.SameFile(newestStat, otherStat):
		return upToDate
	case createdAfter(other, newestStat.ModTime()):
		return writtenLater
	case !newestStat.Mode().IsRegular() || !otherStat.Mode().IsRegular(): // Devices have no useful modification time.
		return outdated
	case !otherStat.ModTime().After(newestStat.ModTime()), !started.IsZero() && otherStat.ModTime().After(started):
		return outdated
	}
	return writtenLater
}

// createdAfter reports whether path is a regular file whose creation time is known and is later than t.
func createdAfter(path string, t time.Time) bool {
	st, err := presence.Call(context.Background(), path, func() (st unix.Statx_t, err error) {
		err = asuser.OrOwner(path, func() error {
			return unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_TYPE, &st)
		})
		return st, err
	})
	known := err == nil && st.Mask&unix.STATX_BTIME != 0 && st.Mode&unix.S_IFMT == unix.S_IFREG
	return known && time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).After(t)
}
