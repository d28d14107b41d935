package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/blockdiff"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file compares a disk of a running guest with its replica, and repairs the blocks that differ. It does all I/O
// through the diskPair interface. No goroutine outlives the call that has started it.
//
// The guest keeps writing, so a block may differ only because a write is on its way to the replica. A block counts as a
// mismatch only if it differs although the replica has committed all earlier writes, and the guest has not written to
// it from before the comparison until all writes in flight have completed.
// A block has wire.SumBlock bytes, but the last one of a disk may be shorter.

const (
	// blocksPerStep is the number of blocks that one request to the backup host covers.
	blocksPerStep = 64
	// stepsAhead limits the requests in flight to the backup host, which reads the blocks of each in parallel.
	stepsAhead = 4
	// blocksPerRead keeps each read short, because a checkpoint has to wait for the reads that are in progress.
	blocksPerRead = 4
	// compareAttempts is how often a block is compared before it counts as too busy to compare.
	compareAttempts = 3
)

// errNotRepaired reports a block that still differs after it was sent to the replica again.
var errNotRepaired = errors.New("the replica still differs after the repair")

// diskPair is one disk of a running guest, together with its replica.
type diskPair interface {
	// Read reads from the disk that the guest uses.
	Read(data []byte, offset uint64) error
	// ReplicaSums returns the checksums of exactly count blocks, as the backup host has committed them.
	ReplicaSums(ctx context.Context, first, count uint64) ([]wire.Sum, error)
	// Watch starts recording the guest's writes to consecutive blocks, and ends the previous watch. The returned
	// function reports whether a block has been written since.
	Watch(first, count uint64) (written func(block uint64) bool)
	// Commit returns when the replica contains every write that replication has received so far.
	Commit(ctx context.Context) error
	// Drain returns when replication has received every write that the guest has started so far.
	Drain(ctx context.Context) error
	// Resend reads a part of the guest's disk and replicates it like a write of the guest.
	Resend(offset, length uint64) error
	// NextData returns a range of blocks that may contain data on the guest's disk. The blocks from first up to that
	// range are empty.
	NextData(first uint64) (start, end uint64, err error)
	// NextReplicaData is NextData for the replica.
	NextReplicaData(ctx context.Context, first uint64) (start, end uint64, err error)
}

// verifyObserver follows a comparison. An error from one of its functions ends it.
type verifyObserver struct {
	// Compared is called after each step with the number of bytes in it, and how many of those belong to blocks that
	// are not empty. It may wait, to limit the rate.
	Compared func(bytes, used uint64) error
	// Mismatched is called with the numbers of blocks that differ, before they are repaired.
	Mismatched func(blocks []uint64) error
	// Skipped is called with the number of bytes that are holes on both hosts, and are not compared. It may be nil.
	Skipped func(bytes uint64)
}

// verifyBlocks compares a disk of the given size with its replica. It returns the number of mismatched blocks that it has
// repaired, also with an error. It keeps the devices of both hosts busy, so it calls Read and ReplicaSums concurrently with
// any method of the disk. It rests while it slows down the growth of one of the counters, which count guests' requests.
func verifyBlocks(
	ctx context.Context, disk diskPair, size uint64, observer verifyObserver, counters ...func() uint64,
) (repaired int, err error) {
	var guests []inflight.Counter
	for _, count := range counters {
		guests = append(guests, count)
	}
	c := &comparison{disk: disk, size: size, observer: observer, reads: inflight.Pipeline{Brief: true}}
	defer c.reads.Close()

	inReplica := func(first uint64) (start, end uint64, err error) { return disk.NextReplicaData(ctx, first) }
	walk := blockdiff.Walk{
		Size: size, StepBlocks: blocksPerStep, Ahead: stepsAhead, Search: []sparse.Source{disk.NextData, inReplica},
		Local: c.startReads, Remote: disk.ReplicaSums, Yielder: inflight.NewYielder(guests...),
	}
	if err = walk.Run(ctx, func(s blockdiff.Step) error { return c.finishStep(ctx, s) }); err == nil {
		c.skipTo(size)
	}
	return c.repaired, err
}

type comparison struct {
	disk     diskPair
	size     uint64
	observer verifyObserver
	done     uint64 // bytes that were compared or skipped
	repaired int
	reads    inflight.Pipeline // of the guest's disk
}

// skipTo reports the holes between the last step and an offset.
func (c *comparison) skipTo(offset uint64) {
	if c.observer.Skipped != nil && offset > c.done {
		c.observer.Skipped(offset - c.done)
	}
}

// length returns the number of bytes in consecutive blocks.
func (c *comparison) length(first, count uint64) uint64 {
	return min(count*wire.SumBlock, c.size-first*wire.SumBlock)
}

// startReads starts to read consecutive blocks of the guest's disk, and returns a function that waits for their
// checksums.
func (c *comparison) startReads(first, count uint64) (wait func() ([]wire.Sum, error), err error) {
	h := hasher{c.size, c.disk.Read, func(read func() error) error {
		return c.reads.Go(func() error { _ = read(); return nil }, nil) // An error belongs to its step, so wait returns it.
	}}
	return h.sums(first, count, runs(count, blocksPerRead, func(uint64) bool { return true }))
}

// finishStep compares the checksums of a step, which were read without waiting for replication.
func (c *comparison) finishStep(ctx context.Context, s blockdiff.Step) error {
	c.skipTo(s.First * wire.SumBlock)
	var used uint64
	for i, sum := range s.Local {
		if sum != (wire.Sum{}) {
			used += c.length(s.First+uint64(i), 1)
		}
	}

	repaired, err := c.resolve(ctx, s.Differing())
	c.repaired += repaired
	if err != nil {
		return err
	}
	bytes := c.length(s.First, uint64(len(s.Local)))
	c.done = s.First*wire.SumBlock + bytes
	return c.observer.Compared(bytes, used)
}

// resolve finds out which suspects are mismatches, and repairs those. Blocks that are too busy to compare are sent
// again as well, so that no block is left unchecked, but they are not reported.
func (c *comparison) resolve(ctx context.Context, suspects []uint64) (repaired int, err error) {
	mismatched, busy, err := c.confirm(ctx, suspects)
	if err != nil {
		return 0, err
	}
	if len(mismatched) > 0 {
		if err := c.observer.Mismatched(mismatched); err != nil {
			return 0, err
		}
	}
	for _, block := range slices.Concat(mismatched, busy) {
		if err := c.disk.Resend(block*wire.SumBlock, c.length(block, 1)); err != nil {
			return 0, fmt.Errorf("send the block at byte %d again: %w", block*wire.SumBlock, err)
		}
	}
	if len(busy) > 0 {
		if err := c.disk.Commit(ctx); err != nil {
			return 0, fmt.Errorf("wait for the replica: %w", err)
		}
	}
	remaining, _, err := c.confirm(ctx, mismatched)
	if err != nil {
		return 0, err
	}
	if len(remaining) > 0 {
		err = fmt.Errorf("block at byte %d: %w", remaining[0]*wire.SumBlock, errNotRepaired)
	}
	return len(mismatched) - len(remaining), err
}

// confirm compares sorted blocks of one step until each is equal or mismatched, or has been busy in every attempt.
func (c *comparison) confirm(ctx context.Context, blocks []uint64) (mismatched, busy []uint64, err error) {
	busy = blocks
	for attempt := 0; attempt < compareAttempts && len(busy) > 0; attempt++ {
		var found []uint64
		found, busy, err = c.compareSettled(ctx, busy)
		if err != nil {
			return nil, nil, err
		}
		mismatched = append(mismatched, found...)
	}
	slices.Sort(mismatched)
	return mismatched, busy, nil
}

// compareSettled makes one attempt of confirm.
func (c *comparison) compareSettled(ctx context.Context, blocks []uint64) (mismatched, busy []uint64, err error) {
	first := blocks[0]
	count := blocks[len(blocks)-1] - first + 1
	written := c.disk.Watch(first, count)
	wait, _ := c.startReads(first, count) // Only wait fails.
	primary, err := wait()
	if err != nil {
		return nil, nil, err
	}
	if err := c.disk.Commit(ctx); err != nil {
		return nil, nil, fmt.Errorf("wait for the replica: %w", err)
	}
	replica, err := c.disk.ReplicaSums(ctx, first, count)
	if err != nil {
		return nil, nil, err
	}
	differing := slices.DeleteFunc(slices.Clone(blocks), func(block uint64) bool {
		return primary[block-first] == replica[block-first]
	})
	// QEMU writes to the guest's disk before it passes the write on. So the read above may have seen a write that the
	// watch has not seen yet.
	if slices.ContainsFunc(differing, func(block uint64) bool { return !written(block) }) {
		if err := c.disk.Drain(ctx); err != nil {
			return nil, nil, fmt.Errorf("wait for the guest's writes: %w", err)
		}
	}
	for _, block := range differing {
		if written(block) {
			busy = append(busy, block)
		} else {
			mismatched = append(mismatched, block)
		}
	}
	return mismatched, busy, nil
}
