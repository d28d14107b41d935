// Package diskread reads the disks of a replica while commits continue: for a backup, a verification or a rehearsal. It
// never changes a copy.
package diskread

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// backingReadLimit limits one read of a shared image. It can be long, because the guest does not wait for it.
const backingReadLimit = 30 * time.Second

// Reader reads either a Snapshot or a View, and closes it. It is safe for concurrent use once its fields are set.
type Reader struct {
	Node     *node.Node
	Hello    wire.Hello
	Snapshot *storage.Snapshot
	View     *storage.View
	Own      *storage.Disks // opened for this reader because the guest is off; otherwise nil
	Images   []string       // the files under Snapshot, which is not read once their storage has failed

	mu     sync.Mutex            // held during a request; guards what follows
	under  map[int]*image.Reader // the backing images of overlays, by disk
	closed bool
}

// Close ends the reader. It does not wait for a request, which may hang on shared storage.
func (r *Reader) Close() {
	if r.Snapshot != nil {
		r.Snapshot.Close()
	}
	if r.Own != nil {
		_ = r.Own.Close() // the files are kept
	}
	go func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, image := range r.under {
			image.Close()
		}
		if r.closed = true; r.View != nil {
			r.View.Close()
		}
	}()
}

// backing checks a request, and returns the shared image under an overlay, or nil for a raw disk. It opens the image on
// first use. The image does not change while the guest is protected. The caller holds r.mu.
func (r *Reader) backing(ctx context.Context, disk int, sums uint64, blocks int) (io.ReaderAt, error) {
	switch {
	case blocks > apiv1.MaxBlocks || sums > apiv1.MaxSums || disk < 0 || disk >= len(r.Hello.Disks):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "",
			"a read is limited to one disk, %d blocks and %d checksums", apiv1.MaxBlocks, apiv1.MaxSums)
	case r.Hello.Disks[disk].Backing == nil:
		return nil, nil
	case r.closed:
		return nil, storage.ErrReplicaEnded
	case r.under[disk] != nil:
		return r.under[disk], nil
	case r.under == nil:
		r.under = map[int]*image.Reader{}
	}
	d := r.Hello.Disks[disk]
	images, err := image.Open(context.WithoutCancel(ctx), r.Node.Libvirt, backingReadLimit,
		mirror.Image{Name: d.Target, Path: d.Backing.File, Format: d.Backing.Format})
	if err != nil {
		return nil, err
	}
	r.under[disk] = images[0]
	return images[0], nil
}

// Read returns the requested checksums of the snapshot followed by the requested blocks, or else which blocks are in use.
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
	s := r.Snapshot
	var allocated []byte
	switch {
	case q.NextData:
		var next uint64
		next, err = s.NextData(q.Disk, q.First, under)
		data = sparse.Encode(next)
	case q.Allocation:
		return s.Allocation(q.Disk, q.First, q.Sums, under)
	case q.Sums > 0:
		allocated, err = s.Allocation(q.Disk, q.First, q.Sums, under)
	}
	var buf [storage.Block]byte
	data = slices.Grow(data, len(q.Blocks)*storage.Block)
	for i := 0; i < len(allocated) && err == nil; i++ {
		var block []byte
		if allocated[i] != 0 {
			block, err = s.Read(&buf, q.Disk, q.First+uint64(i), under)
		}
		sum := wire.SumOf(block)
		data = append(data, sum[:]...)
	}
	for i := 0; i < len(q.Blocks) && err == nil; i++ {
		var block []byte
		block, err = s.Read(&buf, q.Disk, q.Blocks[i], under)
		data = append(data, block...)
	}
	if err != nil {
		r.Node.Storage.NoteError("", err)
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "the snapshot on %s has ended: %v", r.Node.Name, err)
	}
	return data, nil
}
