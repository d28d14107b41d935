package storage

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// reserveStep is how many bytes are allocated at a time. The kernel blocks writes to the file meanwhile.
const reserveStep = 1 << 20

// Reserve allocates all of the replica's memory, so that no later commit can fail for lack of it. Pages and checkpoints
// may arrive meanwhile, and go first.
//
// It returns ErrReplicaEnded after Freeze or Discard, the cause of ctx, or the error of the allocation.
func (r *Replica) Reserve(ctx context.Context) error {
	for block, b := range r.layout.Blocks {
		var done uint64
		err := r.inBackground(ctx, never, func() (bool, error) {
			length := min(reserveStep, b.Size-done)
			err := r.allocate(block, done, length)
			done += length
			return done == b.Size, err
		})
		if err != nil {
			return err
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.stage.lender.forget(r.images...)
	return nil
}

// allocate allocates a range of a block without holding the replica's lock. It does not change the block's contents.
func (r *Replica) allocate(block int, offset, length uint64) error {
	i := r.servedImage(block)
	if i == nil {
		return ErrReplicaEnded
	}
	err := control(i.backing, "allocate", func(fd int) error {
		return unix.Fallocate(fd, 0, int64(offset), int64(length))
	})
	switch {
	case err == nil:
		return nil
	case r.servedImage(block) == nil: // Discard has closed the file.
		return ErrReplicaEnded
	}
	return r.noMemory(r.layout.Blocks[block], err)
}

// servedImage returns the image of a block, or nil once the replica was frozen or discarded.
func (r *Replica) servedImage(block int) *image {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen != r.id.Generation {
		return nil
	}
	return r.images[block]
}

func (r *Replica) noMemory(b wire.Block, err error) error {
	return fmt.Errorf("storage: replica of %s, %d MiB for block %s: %w; free memory on this host's tmpfs",
		r.id.Domain, b.Size>>20, b.Name, err)
}
