package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

var errAltered = errors.New("was changed by another program, and may have been restored from a backup")

// checkVersions makes a Consistent replica Unclean if another program has changed an image in a pool. markTime is the
// modification time of its mark.
func (i *Info) checkVersions(markTime time.Time) {
	// Older releases do not unpin a copy. If they were interrupted after a seal, the record is that of an earlier
	// commit.
	pinned := i.note.Sealed && !i.note.Unpinned && markTime.Sub(i.flushed.Until) <= time.Microsecond
	current := timesOf(i.stampedFiles())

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
		then := i.flushed.Images[index]
		if modified, stamped := current[data]; stamped {
			current[data] = max(modified, then.Modified) // isAltered judges a time before the flush.
		}
		if !isAltered(then, now, pinned) {
			continue
		}

		i.State, i.Altered = Unclean, true
		i.Err = fmt.Errorf("%s %w", data, errAltered)
		i.FlushedAt = slices.MinFunc([]time.Time{i.FlushedAt, timeOf(now.Mtime)}, time.Time.Compare)
		i.Until = i.FlushedAt
	}

	// Only the stamp shows a rollback of the commits since the flush. A power cut can lower a stamp too.
	if !i.Altered && i.note.Boot+i.note.Later == BootID() && current.stamp().before(i.note.Stamp) {
		if i.FlushedAt.IsZero() {
			i.FlushedAt = oldestWrite(i.stampedFiles(), markTime)
		}
		i.State, i.Altered, i.Until = Unclean, true, i.FlushedAt
		i.Err = fmt.Errorf("an image in a pool %w", errAltered)
	}
}

// oldestWrite returns the earliest of limit and the modification times of files.
func oldestWrite(files []string, limit time.Time) time.Time {
	for _, file := range files {
		if stat, err := os.Stat(file); err == nil && stat.ModTime().Before(limit) {
			limit = stat.ModTime()
		}
	}
	return limit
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
