// Package sparse finds the used parts of disks and files, so that callers can skip the rest.
//
// Every answer errs towards data. A range counts as empty only if its source has positively said so.
package sparse

import (
	"errors"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// None is the position of the next data if there is no more.
const None = math.MaxUint64

// Source looks for data at or after a position. Everything from there up to start is zero. The range from start to end
// may contain data, and may be empty. The caller chooses the unit.
type Source func(from uint64) (start, end uint64, err error)

// Any returns a function that finds the first position at or after from where one of the sources may have data. Its
// argument must never decrease, because a source is only asked again once its previous answer has been passed.
func Any(sources ...Source) func(from uint64) (uint64, error) {
	known := make([]struct{ start, end uint64 }, len(sources))
	return func(from uint64) (uint64, error) {
		next := uint64(None)
		for i := 0; i < len(sources) && next > from; i++ {
			if from >= known[i].end {
				start, end, err := sources[i](from)
				if err != nil {
					return from, err
				}
				known[i].start, known[i].end = start, end
			}
			next = min(next, max(known[i].start, from))
		}
		return next, nil
	}
}

// InFile returns the index of the first record at or after from that is not entirely in a hole. The records have the
// given size, and start at the offset base. If the file system cannot tell, the result is from. InFile changes the
// file's offset.
func InFile(f *os.File, base, size, from uint64) uint64 {
	next, err := f.Seek(int64(base+from*size), unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return None
	case err != nil:
		return from
	}
	return (uint64(next) - base) / size
}
