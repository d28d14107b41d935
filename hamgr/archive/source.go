package archive

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage/nbd"
)

// Source is a snapshot of a guest and the means to read it.
type Source struct {
	apiv1.Snapshot
	Read func(apiv1.SnapshotRead) ([]byte, error) // must be safe for concurrent use
}

// contexts describes a disk by its checksums. Without a parent, every block counts as changed.
func contexts(before, now *sums) map[string]func(uint64) (uint32, error) {
	return map[string]func(uint64) (uint32, error){
		nbd.Allocation: func(block uint64) (uint32, error) {
			list, err := now.read(block, 1)
			if err != nil || list[0] != (sum{}) {
				return 0, err
			}
			return nbd.Hole, nil
		},
		nbd.Bitmap + SinceBitmap: func(block uint64) (uint32, error) {
			list, err := now.read(block, 1)
			if err != nil || before == nil {
				return nbd.Dirty, err
			}
			if old, err := before.read(block, 1); err != nil || old[0] != list[0] {
				return nbd.Dirty, err
			}
			return 0, nil
		},
	}
}

// remote is a disk of a snapshot. It is safe for concurrent use.
type remote struct {
	from  Source
	index int
	fail  context.CancelCauseFunc // records the first error
}

// ReadAt reads a range that lies within the disk.
func (r *remote) ReadAt(b []byte, at int64) (n int, err error) {
	var blocks []uint64
	for block := uint64(at) / blockSize; block*blockSize < uint64(at)+uint64(len(b)); block++ {
		blocks = append(blocks, block)
	}
	skip := int(at % blockSize)
	for chunk := range slices.Chunk(blocks, apiv1.MaxBlocks) {
		var data []byte
		if data, err = r.from.Read(apiv1.SnapshotRead{Disk: r.index, Blocks: chunk}); err != nil {
			break
		}
		n, skip = n+copy(b[n:], data[min(skip, len(data)):]), 0
	}
	if err == nil && n < len(b) {
		err = fmt.Errorf("disk %s: %w", r.from.Disks[r.index].Target, io.ErrUnexpectedEOF)
	}
	if err != nil {
		r.fail(err)
	}
	return n, err
}
