// Package verify compares a disk of a running guest with its replica, and repairs the blocks that differ. It has no
// goroutines, and does all I/O through the Disk interface.
//
// The guest keeps writing, so a block may differ only because a write is on its way to the replica. A block counts as a
// mismatch only if it differs although the replica has committed all earlier writes, and the guest has not written to
// it from before the comparison until all writes in flight have completed.
package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
)

// BlockSize is the unit of comparison and repair, in bytes. The last block of a disk may be shorter.
const BlockSize = wire.SumBlock

const (
	// blocksPerStep is the number of blocks that one request to the backup host covers.
	blocksPerStep = 64
	// blocksPerRead keeps each read short, because a checkpoint has to wait for a read that is in progress.
	blocksPerRead = 4
	// attempts is how often a block is compared before it counts as too busy to compare.
	attempts = 3
)

// ErrNotRepaired reports a block that still differs after it was sent to the replica again.
var ErrNotRepaired = errors.New("the replica still differs after the repair")

// Disk is one disk of a running guest, together with its replica.
type Disk interface {
	// Read reads from the disk that the guest uses.
	Read(data []byte, offset uint64) error
	// ReplicaSums returns the checksums of consecutive blocks, as the backup host has committed them.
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
}

// SparseDisk is a Disk that knows its holes. Blocks that are holes on both hosts are not compared.
type SparseDisk interface {
	Disk
	// NextData returns a range of blocks that may contain data on the guest's disk. The blocks from first up to that
	// range are empty.
	NextData(first uint64) (start, end uint64, err error)
	// NextReplicaData is NextData for the replica.
	NextReplicaData(ctx context.Context, first uint64) (start, end uint64, err error)
}

// Observer follows a comparison. An error from one of its functions ends it.
type Observer struct {
	// Compared is called after each step with the number of bytes in it, and how many of those belong to blocks that
	// are not empty. It may wait, to limit the rate.
	Compared func(bytes, used uint64) error
	// Mismatched is called with the numbers of blocks that differ, before they are repaired.
	Mismatched func(blocks []uint64) error
	// Skipped is called with the number of bytes that are holes on both hosts. It may be nil.
	Skipped func(bytes uint64)
}

// Run compares a disk of the given size with its replica. It returns the number of mismatched blocks that it has
// repaired, also with an error.
func Run(ctx context.Context, disk Disk, size uint64, observer Observer) (repaired int, err error) {
	c := comparison{disk: disk, size: size, buffer: make([]byte, blocksPerRead*BlockSize)}
	total := (size + BlockSize - 1) / BlockSize
	nextData := dataIn(ctx, disk)
	for first := uint64(0); first < total; first += blocksPerStep {
		next, err := nextData(first)
		if err != nil {
			return repaired, fmt.Errorf("find the used blocks: %w", err)
		}
		if observer.Skipped != nil && next > first {
			observer.Skipped(c.length(first, min(next, total)-first))
		}
		if first = next; first >= total {
			break
		}
		count := min(blocksPerStep, total-first)
		suspects, used, err := c.scan(ctx, first, count)
		if err != nil {
			return repaired, err
		}
		n, err := c.resolve(ctx, suspects, observer)
		repaired += n
		if err != nil {
			return repaired, err
		}
		if err := observer.Compared(c.length(first, count), used); err != nil {
			return repaired, err
		}
	}
	return repaired, nil
}

// dataIn returns a function that finds the next block that may contain data on either host.
func dataIn(ctx context.Context, disk Disk) func(first uint64) (uint64, error) {
	d, ok := disk.(SparseDisk)
	if !ok {
		return func(first uint64) (uint64, error) { return first, nil }
	}
	replica := func(first uint64) (start, end uint64, err error) { return d.NextReplicaData(ctx, first) }
	return sparse.Any(d.NextData, replica)
}

type comparison struct {
	disk   Disk
	size   uint64
	buffer []byte
}

// length returns the number of bytes in consecutive blocks.
func (c *comparison) length(first, count uint64) uint64 {
	return min(count*BlockSize, c.size-first*BlockSize)
}

// primarySums returns the checksums of consecutive blocks of the guest's disk.
func (c *comparison) primarySums(first, count uint64) ([]wire.Sum, error) {
	sums := make([]wire.Sum, 0, count)
	for done := uint64(0); done < count; done += blocksPerRead {
		data := c.buffer[:c.length(first+done, min(blocksPerRead, count-done))]
		if err := c.disk.Read(data, (first+done)*BlockSize); err != nil {
			return nil, fmt.Errorf("read the guest's disk: %w", err)
		}
		for block := range slices.Chunk(data, BlockSize) {
			sums = append(sums, wire.SumOf(block))
		}
	}
	return sums, nil
}

func (c *comparison) replicaSums(ctx context.Context, first, count uint64) ([]wire.Sum, error) {
	sums, err := c.disk.ReplicaSums(ctx, first, count)
	if err != nil {
		return nil, fmt.Errorf("read the replica: %w", err)
	}
	if uint64(len(sums)) != count {
		return nil, fmt.Errorf("read the replica: received %d checksums instead of %d", len(sums), count)
	}
	return sums, nil
}

// scan compares blocks without waiting for replication. It returns those that differ, and the bytes that are in use.
func (c *comparison) scan(ctx context.Context, first, count uint64) (suspects []uint64, used uint64, err error) {
	primary, err := c.primarySums(first, count)
	if err != nil {
		return nil, 0, err
	}
	replica, err := c.replicaSums(ctx, first, count)
	if err != nil {
		return nil, 0, err
	}
	for i, sum := range primary {
		block := first + uint64(i)
		if sum != replica[i] {
			suspects = append(suspects, block)
		}
		if sum != (wire.Sum{}) {
			used += c.length(block, 1)
		}
	}
	return suspects, used, nil
}

// resolve finds out which suspects are mismatches, and repairs those. Blocks that are too busy to compare are sent
// again as well, so that no block is left unchecked, but they are not reported.
func (c *comparison) resolve(ctx context.Context, suspects []uint64, observer Observer) (repaired int, err error) {
	mismatched, busy, err := c.confirm(ctx, suspects)
	if err != nil {
		return 0, err
	}
	if len(mismatched) > 0 {
		if err := observer.Mismatched(mismatched); err != nil {
			return 0, err
		}
	}
	for _, block := range slices.Concat(mismatched, busy) {
		if err := c.disk.Resend(block*BlockSize, c.length(block, 1)); err != nil {
			return 0, fmt.Errorf("send the block at byte %d again: %w", block*BlockSize, err)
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
		err = fmt.Errorf("block at byte %d: %w", remaining[0]*BlockSize, ErrNotRepaired)
	}
	return len(mismatched) - len(remaining), err
}

// confirm compares sorted blocks of one step until each is equal or mismatched, or has been busy in every attempt.
func (c *comparison) confirm(ctx context.Context, blocks []uint64) (mismatched, busy []uint64, err error) {
	busy = blocks
	for attempt := 0; attempt < attempts && len(busy) > 0; attempt++ {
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
	primary, err := c.primarySums(first, count)
	if err != nil {
		return nil, nil, err
	}
	if err := c.disk.Commit(ctx); err != nil {
		return nil, nil, fmt.Errorf("wait for the replica: %w", err)
	}
	replica, err := c.replicaSums(ctx, first, count)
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
