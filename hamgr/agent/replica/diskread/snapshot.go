package diskread

import (
	"context"
	"io"
	"iter"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/buffers"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// Read returns the requested checksums of the snapshot followed by the requested blocks, or else which blocks are in
// use.
func (r *Reader) Read(ctx context.Context, q apiv1.SnapshotRead) (data apiv1.Octets, err error) {
	under, err := r.open(ctx, q.Disk, q.Sums, len(q.Blocks))
	if err != nil {
		return nil, err
	}
	if err := r.Node.Storage.Failed(r.Images...); err != nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "the snapshot has ended, because %v", err)
	}
	if q.Allocation && !q.NextData {
		return r.Snapshot.Allocation(q.Disk, q.First, q.Sums, under)
	}

	if data, err = r.readSnapshot(ctx, q, under); err == nil {
		err = r.Node.CheckRead(ctx, r.Hello.UUID, r.Bases)
	}
	if err != nil {
		r.Node.Storage.NoteError("", err)
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "the snapshot on %s has ended: %v", r.Node.Name, err)
	}
	return data, nil
}

// readSnapshot returns the position of the next data or the checksums, followed by the requested blocks.
func (r *Reader) readSnapshot(ctx context.Context, q apiv1.SnapshotRead, under io.ReaderAt) (data []byte, err error) {
	if q.NextData {
		next, err := r.Snapshot.NextData(q.Disk, q.First, under)
		if err != nil {
			return nil, err
		}
		data = sparse.Encode(next)
	} else if q.Sums > 0 {
		if data, err = r.snapshotSums(ctx, q, under); err != nil {
			return nil, err
		}
	}

	data = slices.Grow(data, len(q.Blocks)*storage.Block)
	var reads []func() error
	for blocks := range neighbours(q.Blocks) {
		start := len(data)
		for _, block := range blocks { // ReadBlocks rejects a block beyond the end.
			data = data[:len(data)+int(min(storage.Block, r.Hello.Disks[q.Disk].Size-block*storage.Block))]
		}
		into := data[start:]
		reads = append(reads, func() error {
			_, err := r.Snapshot.ReadBlocks(into, q.Disk, blocks, under, false)
			return err
		})
	}
	return data, r.runAll(ctx, reads)
}

// snapshotSums returns the requested checksums. It does not read blocks that are known to be empty or unchanged.
func (r *Reader) snapshotSums(ctx context.Context, q apiv1.SnapshotRead, under io.ReaderAt) ([]byte, error) {
	written, err := r.Snapshot.Written(q.Since, q.Disk, q.First, q.Sums)
	if err != nil {
		return nil, err
	}
	var allocated []byte
	if slices.Contains(written, true) { // The allocation takes system calls for each block.
		if allocated, err = r.Snapshot.Allocation(q.Disk, q.First, q.Sums, under); err != nil {
			return nil, err
		}
	}
	sums := make([]byte, q.Sums*sumSize)
	var used []uint64
	for i := range q.Sums {
		if !written[i] {
			copy(sums[i*sumSize:], apiv1.UnchangedSum)
		} else if allocated[i] != 0 {
			used = append(used, q.First+i)
		}
	}

	var reads []func() error
	for blocks := range neighbours(used) {
		reads = append(reads, func() error {
			buf := buffers.Get(len(blocks) * storage.Block)
			defer buffers.Put(buf)
			data, err := r.Snapshot.ReadBlocks(buf, q.Disk, blocks, under, true) // The changed ones are fetched next.
			for i, block := range slices.Collect(slices.Chunk(data, storage.Block)) {
				sum := wire.SumOf(block)
				copy(sums[(blocks[i]-q.First)*sumSize:], sum[:])
			}
			return err
		})
	}
	return sums, r.runAll(ctx, reads)
}

// neighbours divides a list of blocks into the parts that one read covers.
func neighbours(blocks []uint64) iter.Seq[[]uint64] {
	return func(yield func([]uint64) bool) {
		for start, i := 0, 1; i <= len(blocks); i++ {
			if i < len(blocks) && blocks[i] > blocks[i-1] && blocks[i]-blocks[start] < blocksPerRead {
				continue
			}
			if !yield(blocks[start:i]) {
				return
			}
			start = i
		}
	}
}
