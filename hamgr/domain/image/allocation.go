package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/wire"
)

// Replicas are sparse, so a replica needs space only for the blocks of a disk that are not zero. QEMU knows that amount
// for a sparse file, but not for a block device or a preallocated file. Each kind of thin volume reports it in another
// way, so hamgr estimates it by reading a sample of blocks instead. sample.go does that for network disks.

const (
	// Up to maxSamples blocks are read. On a slow disk, sampling stops after sampleTime, but not before minSamples.
	maxSamples = 512
	minSamples = 32
	sampleTime = 500 * time.Millisecond
	// slowSyncBytes is the amount of unallocated space in a volume from which users are warned. Reading it takes five
	// minutes at the default rate limit.
	slowSyncBytes = 128 << 30
)

// fillAllocated sets the Allocated of the disks that are not overlays. tops has their images. sampleRemote does that
// for the disks with an image that only QEMU can read.
func fillAllocated(ctx context.Context, disks []Disk, tops []imageInfo, sampleRemote func([]*Disk)) {
	estimate := func(path string) (uint64, error) { return estimateAllocated(ctx, path) }
	var sampling sync.WaitGroup // Each disk may take sampleTime, and other hosts are waiting for the result.
	var remote []*Disk
	for n, top := range tops {
		switch {
		case disks[n].Backing != nil:
		case top.hasUnknownUsage():
			remote = append(remote, &disks[n])
		default:
			sampling.Go(func() { disks[n].Allocated = top.allocated(estimate) })
		}
	}
	if len(remote) > 0 {
		sampleRemote(remote)
	}
	sampling.Wait()
}

// hasUnknownUsage reports whether the backing chain has an image without a path, for which QEMU reports no usage.
func (i imageInfo) hasUnknownUsage() bool {
	unknown := !filepath.IsAbs(i.File) && i.Actual == 0
	return unknown || i.Backing != nil && i.Backing.hasUnknownUsage()
}

// allocated returns the space that a replica of the whole backing chain may need. Data that an upper image hides is
// counted too, because QEMU does not report it. estimate is called for the images whose usage QEMU does not know.
func (i imageInfo) allocated(estimate func(path string) (uint64, error)) (total uint64) {
	for layer := &i; layer != nil; layer = layer.Backing {
		preallocated := filepath.IsAbs(layer.File) && layer.Actual >= layer.Size
		if !isDevice(layer.File) && !preallocated {
			total += layer.Actual
			continue
		}
		used, err := estimate(layer.File)
		if err != nil {
			return i.Size
		}
		total += used
	}
	return min(total, i.Size)
}

func isDevice(path string) bool { return strings.HasPrefix(path, "/dev/") }

// estimateAllocated estimates how many bytes of a file or device are not zero, to within a few percent of its size.
func estimateAllocated(ctx context.Context, path string) (uint64, error) {
	return storageid.Once(ctx, storageid.WorkPatience, "read "+path, func() (uint64, error) {
		var f *os.File
		err := asuser.OrOwner(path, func() (err error) {
			f, err = os.Open(path)
			return err
		})
		if err != nil {
			return 0, err
		}
		defer f.Close()
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // Disable readahead.
		size, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return 0, err
		}
		return sampleNonZero(f, uint64(size), time.Now().Add(sampleTime))
	})
}

// sampleNonZero extrapolates the number of non-zero bytes from a sample. The sampled positions are multiples of the
// golden ratio, which spreads them evenly without following any regular pattern of a file system.
func sampleNonZero(f io.ReaderAt, size uint64, deadline time.Time) (uint64, error) {
	blocks := (size + wire.SumBlock - 1) / wire.SumBlock
	samples := min(blocks, maxSamples)
	buf := make([]byte, wire.SumBlock)
	var sampled, nonZero uint64
	for ; sampled < samples && (sampled < minSamples || time.Now().Before(deadline)); sampled++ {
		block := sampled
		if samples < blocks {
			_, fraction := math.Modf(float64(sampled) * (math.Phi - 1))
			block = uint64(fraction * float64(blocks))
		}
		n, err := f.ReadAt(buf, int64(block*wire.SumBlock))
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if !wire.IsZero(buf[:n]) {
			nonZero++
		}
	}
	return uint64(float64(size) * float64(nonZero) / float64(max(sampled, 1))), nil
}

// SparseVolumeWarnings returns a warning for each large block device that is mostly empty. QEMU reads such a device
// completely during the initial sync.
func SparseVolumeWarnings(disks []Disk) (warnings []string) {
	for _, d := range disks {
		if isDevice(d.Image.Path) && d.Backing == nil && d.Size-d.Allocated >= slowSyncBytes {
			warnings = append(warnings, fmt.Sprintf(
				"its replica needs space only for allocated data (about %d of %d GiB of %s), "+
					"but the initial sync reads the whole volume, which is slow",
				d.Allocated>>30, d.Size>>30, d.Target))
		}
	}
	return warnings
}
