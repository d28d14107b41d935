package storage

import (
	"bytes"
	"context"
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

// A fork copies a replica's memory as of one commit while later commits go on. Like a snapshot it copies before write, and whatever
// goes wrong ends the fork, and never a commit.

// forkStep is how many pages a fork copies while commits wait.
const forkStep = 256

// fork is guarded by the lock of the replica that is copied.
type fork struct {
	to      *Replica
	pending []bits // by block: the pages that are not copied yet
	page    [wire.PageSize]byte
	err     error
}

// Fork fills an empty replica of the same layout with the last commit. It calls atCommit while there is no newer one, for a snapshot of
// the disks. Errors: ErrEmpty, ErrBroken, ErrReplicaEnded, those of atCommit, ctx's cause.
func (r *Replica) Fork(ctx context.Context, to *Replica, atCommit func() error) error {
	f, err := r.beginFork(to, atCommit)
	if err != nil {
		return err
	}
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.forks = slices.DeleteFunc(r.forks, func(other *fork) bool { return other == f })
	}()
	for block, b := range r.layout.Blocks {
		for first, pages := uint64(0), b.Size/wire.PageSize; first < pages; first += forkStep {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := r.copyPages(f, block, first, min(first+forkStep, pages)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Replica) beginFork(to *Replica, atCommit func() error) (*fork, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen != r.id.Generation {
		return nil, ErrReplicaEnded
	}
	if err := r.usable(); err != nil {
		return nil, err
	}
	f := &fork{to: to}
	for _, i := range r.images {
		f.pending = append(f.pending, slices.Clone(i.written))
	}
	to.committed, to.device = r.committed, bytes.Clone(r.device)
	if err := atCommit(); err != nil {
		return nil, err
	}
	r.forks = append(r.forks, f)
	return f, nil
}

func (r *Replica) copyPages(f *fork, block int, first, end uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen != r.id.Generation { // the guest may run in this memory now
		return ErrReplicaEnded
	}
	for page := first; page < end; page++ {
		f.save(r.images[block], block, page)
	}
	return f.err
}

// save copies a page unless that was done before.
func (f *fork) save(from *image, block int, page uint64) {
	if f.err != nil || !f.pending[block].isSet(page) {
		return
	}
	f.pending[block].clear(page)
	at := int64(page * wire.PageSize)
	if _, f.err = from.ReadAt(f.page[:], at); f.err == nil {
		f.err = f.to.images[block].WriteAllAt([][]byte{f.page[:]}, at)
	}
}
