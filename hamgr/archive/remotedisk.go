package archive

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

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
