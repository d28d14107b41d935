package storage

import (
	"fmt"
	"time"
)

// This file detects that an open image was restored in place, or that its file system was rolled back. Both set its
// modification time back. The next write replaces that time, so hamgr reads it before it writes.

// timeSlack is how far the modification time of a write may lag behind the clock.
const timeSlack = 2 * time.Second

// timeReading is the modification time of a file, and when it was read.
type timeReading struct{ modified, read time.Time }

// rolledBackTo reports whether a modification time is older than this one, and too old for a write since. The interval
// comes from the monotonic clock, so a clock that was set back does not look like a rollback.
func (r timeReading) rolledBackTo(modified, now time.Time) bool {
	earliestWrite := now.Round(0).Add(-now.Sub(r.read) - timeSlack)
	older := modified.Before(r.modified) && !modified.Equal(r.modified.Truncate(time.Second)) // See isAltered.
	return older && modified.Before(earliestWrite)
}

// watchTimes reads the modification times of files, and remembers a rollback for checkRollback. It needs no lock.
func watchTimes(files ...*diskFile) {
	for _, f := range files {
		last, began := f.lastReading.Load(), time.Now()
		stat, err := f.Stat()
		if err != nil { // A file that cannot be examined proves nothing.
			continue
		}
		if last != nil && last.rolledBackTo(stat.ModTime(), time.Now()) {
			f.rolledBack.Store(true)
		}
		f.lastReading.Store(&timeReading{stat.ModTime(), began})
	}
}

// checkRollback returns an error if the file has been rolled back since it was opened.
func (f *diskFile) checkRollback() error {
	if watchTimes(f); f.rolledBack.Load() {
		return fmt.Errorf("%s %w", f.Name(), errAltered)
	}
	return nil
}
