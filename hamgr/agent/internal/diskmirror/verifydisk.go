package diskmirror

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/verify"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// verifyStepTimeout bounds each operation of a verification.
const verifyStepTimeout = time.Minute

// verifiedDisk connects package verify to one disk of a session (verify.Disk).
type verifiedDisk struct {
	node   *node.Node
	policy core.Protection
	queue  *queue
	index  int
	read   *nbd.Client
	stall  *time.Timer // ends the verification when a read hangs
}

func (d verifiedDisk) Read(data []byte, offset uint64) error {
	d.stall.Reset(verifyStepTimeout)
	defer d.stall.Stop()
	return d.read.Read(data, offset)
}

// ReplicaSums waits for a backup host that is still merging a resync.
func (d verifiedDisk) ReplicaSums(ctx context.Context, first, count uint64) (sums []wire.Sum, err error) {
	ctx, cancel := context.WithTimeout(ctx, verifyStepTimeout)
	defer cancel()
	backup := d.node.Host(d.node.Cluster.State().Nodes[d.policy.Backup])
	q := apiv1.ChecksumRequest{Generation: d.policy.Generation, Disk: d.index, First: first, Count: count}
	data, err := backup.ReplicaChecksums(ctx, d.policy.Domain, q)
	for err != nil && apiv1.AsError(err).Code == apiv1.CodeConflict && wait.Sleep(ctx, time.Second) == nil {
		data, err = backup.ReplicaChecksums(ctx, d.policy.Domain, q)
	}
	for part := range slices.Chunk(data, len(wire.Sum{})) {
		if len(part) == len(wire.Sum{}) {
			sums = append(sums, wire.Sum(part))
		}
	}
	return sums, err
}

func (d verifiedDisk) Watch(first, count uint64) func(uint64) bool {
	w := &writeWatch{disk: d.index, first: first, written: make([]bool, count)}
	d.queue.mu.Lock()
	defer d.queue.mu.Unlock()
	d.queue.watch = w
	return func(block uint64) bool {
		d.queue.mu.Lock()
		defer d.queue.mu.Unlock()
		return w.written[block-first]
	}
}

func (d verifiedDisk) Commit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, verifyStepTimeout)
	defer cancel()
	return d.queue.flush(ctx)
}

func (d verifiedDisk) Drain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, verifyStepTimeout)
	defer cancel()
	defer d.queue.widen()()
	return mirror.Drain(ctx, d.node.Libvirt.Monitor(d.policy.Domain))
}

func (d verifiedDisk) Resend(offset, length uint64) error {
	return d.queue.copy(&piece{disk: d.index, offset: offset, data: make([]byte, length)}, d.Read)
}

// writeWatch records which of some consecutive blocks of a disk the guest writes to. The queue's lock guards it.
type writeWatch struct {
	disk    int
	first   uint64
	written []bool
}

// note records a write. A nil watch ignores it.
func (w *writeWatch) note(write wire.DiskWrite) {
	if w == nil || write.Disk != w.disk || write.Length == 0 {
		return
	}
	end := min((write.Offset+write.Length-1)/verify.BlockSize+1, w.first+uint64(len(w.written)))
	for block := max(write.Offset/verify.BlockSize, w.first); block < end; block++ {
		w.written[block-w.first] = true
	}
}
