package storage

import (
	"bytes"
	"context"
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

// forkStep is how many pages a fork copies at a time. Commits wait meanwhile.
const forkStep = 256

// fork copies a replica's memory as of one commit, while later commits continue. A page is copied before a commit
// overwrites it. An error fails the fork, and never the commit.
//
// Its fields are guarded by the mutex of the source replica.
type fork struct {
	to      *Replica
	pending []bits // by block: the pages that are not copied yet
	page    [wire.PageSize]byte
	err     error
}

// Fork copies the last commit into an empty replica with the same layout. It calls atCommit while commits are blocked,
// so that the caller can take a matching snapshot of the disks.
//
// It returns ErrEmpty, ErrBroken, ErrReplicaEnded, the error of atCommit, or the cause of ctx.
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

// beginFork registers a fork of the last commit.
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
	if r.frozen != r.id.Generation { // After a failover, the guest may be running in this memory.
		return ErrReplicaEnded
	}
	for page := first; page < end; page++ {
		f.save(r.images[block], block, page)
	}
	return f.err
}

// save copies a page, unless it was already copied or was never written.
func (f *fork) save(from *image, block int, page uint64) {
	if f.err != nil || !f.pending[block].isSet(page) {
		return
	}
	f.pending[block].clear(page)
	at := int64(page * wire.PageSize)
	_, f.err = from.ReadAt(f.page[:], at)
	if f.err == nil {
		f.err = f.to.images[block].WriteAllAt([][]byte{f.page[:]}, at)
	}
}
