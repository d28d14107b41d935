package diskmirror

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/blockdiff"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// verifyStepTimeout bounds each operation of a verification.
const verifyStepTimeout = time.Minute

// verifiedDisk connects verifyBlocks to one disk of a session (diskPair).
type verifiedDisk struct {
	node    *node.Node
	policy  core.Protection
	volumes []image.Disk // all of the session
	queue   *queue
	check   func(disk int, err error) error // see Mirror.checkRead
	index   int
	read    *nbd.Client
	stalled func() // ends the verification when a read hangs
}

func (d verifiedDisk) Read(data []byte, offset uint64) error {
	defer time.AfterFunc(verifyStepTimeout, d.stalled).Stop()
	return d.check(d.index, d.read.Read(data, offset))
}

// ask sends a request about this disk to the backup host.
func (d verifiedDisk) ask(ctx context.Context, q apiv1.ChecksumRequest) ([]byte, error) {
	backup := d.node.Host(d.node.Cluster.State().Nodes[d.policy.Backup])
	q.Generation, q.Disk = d.policy.Generation, d.index
	data, err := afterMerge(ctx, d.volumes, func(ctx context.Context) ([]byte, error) {
		return backup.ReplicaChecksums(ctx, d.policy.Domain, q)
	})
	if err != nil {
		return nil, fmt.Errorf("read the replica: %w", err)
	}
	return data, nil
}

// afterMerge repeats a request while the backup host is merging a resync, for as long as these volumes may need.
func afterMerge(
	ctx context.Context, volumes []image.Disk, request func(context.Context) ([]byte, error),
) ([]byte, error) {
	merge, _ := node.DiskTime(node.WireDisks(volumes))
	for deadline := time.Now().Add(node.MergeMost + merge); ; {
		attempt, cancel := context.WithTimeout(ctx, verifyStepTimeout)
		data, err := request(attempt)
		cancel()
		merging := err != nil && apiv1.AsError(err).Code == apiv1.CodeConflict
		if !merging || time.Now().After(deadline) || wait.Sleep(ctx, time.Second) != nil {
			return data, err
		}
	}
}

func (d verifiedDisk) NextData(first uint64) (start, end uint64, err error) {
	defer time.AfterFunc(verifyStepTimeout, d.stalled).Stop()
	start, end, err = d.read.NextData(first*wire.SumBlock, first*wire.SumBlock+nbd.SearchAhead)
	if err != nil {
		return 0, 0, fmt.Errorf("find the used blocks: %w", err)
	}
	return start / wire.SumBlock, end / wire.SumBlock, nil
}

func (d verifiedDisk) NextReplicaData(ctx context.Context, first uint64) (start, end uint64, err error) {
	data, err := d.ask(ctx, apiv1.ChecksumRequest{First: first, NextData: true})
	start, end = sparse.Decode(data, first)
	return start, end, err
}

func (d verifiedDisk) ReplicaSums(ctx context.Context, first, count uint64) (sums []wire.Sum, err error) {
	data, err := d.ask(ctx, apiv1.ChecksumRequest{First: first, Count: count})
	if err != nil {
		return nil, err
	}
	return blockdiff.ParseSums(data, count)
}

func (d verifiedDisk) Watch(first, count uint64) func(uint64) bool {
	w := &writeWatch{disk: d.index, first: first, written: make([]bool, count)}
	d.queue.update(func() { d.queue.watch = w })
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
