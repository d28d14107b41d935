package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// A replica has no zeroes. How much else is in a thin volume, or in a file that was given all of its size, its kind alone could tell, each in another
// way. So some of its blocks are read.

const (
	samples = 512
	// sampleLimit has a slow disk answer with fewer, but not with less than samplesLeast.
	sampleLimit  = 500 * time.Millisecond
	samplesLeast = 32
	// golden spreads them evenly, and in step with nothing that a file system does: 1/φ.
	golden = 0.6180339887498949
)

// longRead is how much of a volume may be empty before people are told what takes so long: five minutes at the usual limit.
const longRead = 128 << 30

// SparseVolumeWarnings has the volumes of which little is in use. QEMU reads all of them for the first copy.
func SparseVolumeWarnings(disks []Disk) (warnings []string) {
	for _, d := range disks {
		if strings.HasPrefix(d.Image.Path, "/dev/") && d.Backing == nil && d.Size-d.Allocated >= longRead {
			warnings = append(warnings, fmt.Sprintf("its replica needs space only for allocated data (about %d of %d GiB of %s), but the initial sync reads the whole volume, which is slow", d.Allocated>>30, d.Size>>30, d.Target))
		}
	}
	return warnings
}

// estimateAllocated estimates how much of a volume or a file is not zero, in bytes. It may be wrong by a few hundredths of the whole.
func estimateAllocated(ctx context.Context, path string) (uint64, error) {
	return virt.Bounded(ctx, "read "+path, func() (uint64, error) {
		f, err := os.Open(path)
		if err != nil {
			return 0, err
		}
		defer f.Close()
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // nothing but what is asked for
		size, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return 0, err
		}
		return sample(f, uint64(size), time.Now().Add(sampleLimit))
	})
}

func sample(f io.ReaderAt, size uint64, until time.Time) (uint64, error) {
	blocks := (size + wire.SumBlock - 1) / wire.SumBlock
	n := min(blocks, samples)
	var read, used uint64
	for b := make([]byte, wire.SumBlock); read < n && (read < samplesLeast || time.Now().Before(until)); read++ {
		block := read
		if n < blocks {
			_, at := math.Modf(float64(read) * golden)
			block = uint64(at * float64(blocks))
		}
		got, err := f.ReadAt(b, int64(block*wire.SumBlock))
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if !wire.IsZero(b[:got]) {
			used++
		}
	}
	return uint64(float64(size) * float64(used) / float64(max(read, 1))), nil
}
