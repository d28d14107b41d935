package diskread

import (
	"context"
	"io"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// Read returns the requested checksums of the snapshot followed by the requested blocks, or else which blocks are in
// use.
func (r *Reader) Read(ctx context.Context, q apiv1.SnapshotRead) (data apiv1.Octets, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	under, err := r.backing(ctx, q.Disk, q.Sums, len(q.Blocks))
	if err != nil {
		return nil, err
	}
	if err := r.Node.Storage.Failed(r.Images...); err != nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "the snapshot has ended, because %v", err)
	}
	if q.Allocation && !q.NextData {
		return r.Snapshot.Allocation(q.Disk, q.First, q.Sums, under)
	}

	data, err = r.readSnapshot(q, under)
	if err != nil {
		r.Node.Storage.NoteError("", err)
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "the snapshot on %s has ended: %v", r.Node.Name, err)
	}
	return data, nil
}

// readSnapshot returns the position of the next data or the checksums, followed by the requested blocks.
func (r *Reader) readSnapshot(q apiv1.SnapshotRead, under io.ReaderAt) (data []byte, err error) {
	if q.NextData {
		next, err := r.Snapshot.NextData(q.Disk, q.First, under)
		if err != nil {
			return nil, err
		}
		data = sparse.Encode(next)
	} else if q.Sums > 0 {
		if data, err = r.snapshotSums(q, under); err != nil {
			return nil, err
		}
	}

	var buf [storage.Block]byte
	data = slices.Grow(data, len(q.Blocks)*storage.Block)
	for _, number := range q.Blocks {
		block, err := r.Snapshot.Read(&buf, q.Disk, number, under)
		if err != nil {
			return nil, err
		}
		data = append(data, block...)
	}
	return data, nil
}

// snapshotSums returns the requested checksums. It does not read blocks that are known to be empty.
func (r *Reader) snapshotSums(q apiv1.SnapshotRead, under io.ReaderAt) (sums []byte, err error) {
	allocated, err := r.Snapshot.Allocation(q.Disk, q.First, q.Sums, under)
	if err != nil {
		return nil, err
	}

	var buf [storage.Block]byte
	for i := range allocated {
		var block []byte
		if allocated[i] != 0 {
			if block, err = r.Snapshot.Read(&buf, q.Disk, q.First+uint64(i), under); err != nil {
				return nil, err
			}
		}
		sum := wire.SumOf(block)
		sums = append(sums, sum[:]...)
	}
	return sums, nil
}
