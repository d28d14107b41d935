package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/storage/wire"
)

// Snapshots are copy-before-write: a commit saves each block before it changes it for the first time, so the replica
// itself stays ready for a failover. Any error ends the snapshot, and never fails the commit.

// Block is the unit in which snapshots are saved and read, in bytes.
const Block = wire.SumBlock

// Errors of snapshots.
var (
	// ErrMerging means that a resync is still being merged into the replica.
	ErrMerging = errors.New("storage: the replica is still merging its resync")
	// ErrReplicaEnded means that the replica was given up, or that the guest now runs from it.
	ErrReplicaEnded = errors.New("the replica has ended, or the guest has failed over to it")
)

// Snapshot is a guest's disks as of one commit. It is safe for concurrent use, and reads do not delay commits.
type Snapshot struct {
	Epoch uint64

	of    *Disks
	live  []*diskFile // the replica's files, opened again
	saved []*os.File  // the saved blocks of each disk; unlinked, so that a crash leaves nothing behind
	space *Claim

	// watched is checked for rollbacks. Begin sets it to the replica's own files, which remember a rollback even if
	// a later write hides it.
	watched []*diskFile
	freed   sync.Once

	mu    sync.Mutex           // guards what follows
	has   []map[uint64]sectors // for each disk, the blocks that were saved
	ended error
}

// Snapshot takes a snapshot of the last commit. Errors: ErrEmpty, ErrBroken, ErrMerging, ErrReplicaEnded.
func (d *Disks) Snapshot() (*Snapshot, error) {
	s, err := d.PrepareSnapshot()
	if err != nil {
		return nil, err
	}
	if err := s.Begin(); err != nil {
		return nil, err
	}
	return s, nil
}

// PrepareSnapshot is the part of Snapshot that can wait for the device. The result can be read after Begin.
func (d *Disks) PrepareSnapshot() (*Snapshot, error) {
	if err := d.viewable(); err != nil {
		return nil, err
	}
	s := &Snapshot{of: d, space: NewClaim(PrioritySeed, nil)}
	expendable := map[FileSystem][]*os.File{}
	for i, disk := range d.disks {
		live, err := openDiskFile(d.Path(i), disk)
		if err != nil {
			s.closeFiles()
			return nil, err
		}
		s.live, s.has = append(s.live, live), append(s.has, map[uint64]sectors{})
		s.watched = s.live
		saved, err := createUnlinked(live.Name())
		if err != nil {
			s.closeFiles()
			return nil, fmt.Errorf("create the snapshot file of disk %s: %w", disk.Target, err)
		}
		s.saved = append(s.saved, saved)
		expendable[live.fileSystem()] = append(expendable[live.fileSystem()], saved)
	}

	s.space.update(func() {
		s.space.expendable = expendable
		s.space.end = func() {
			s.end(errEvicted)
			s.closeFiles()
		}
	})
	return s, nil
}

// Begin fixes a prepared snapshot at the last commit.
func (s *Snapshot) Begin() error {
	d := s.of
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended {
		s.end(ErrReplicaEnded)
		return ErrReplicaEnded
	}
	s.watched = d.files
	s.Epoch, d.snapshots = d.committed, append(d.snapshots, s)
	return nil
}

// lookUp reports whether a block was saved. It returns an error if the snapshot has ended.
func (s *Snapshot) lookUp(disk int, block uint64) (has sectors, saved bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	has, saved = s.has[disk][block]
	if s.space.evicted.Load() { // The saved blocks are freed before the snapshot is ended.
		return has, saved, errEvicted
	}
	return has, saved, s.ended
}

// Read returns a block, stored in buf. The last block of a disk may be shorter. under is the backing image if the disk
// is an overlay, and nil otherwise.
func (s *Snapshot) Read(buf *[Block]byte, disk int, block uint64, under io.ReaderAt) ([]byte, error) {
	if err := s.of.checkRange(disk, block, 1); err != nil {
		return nil, err
	}

	// The block is looked up after the read. If it is still not saved, the read has seen its old content.
	data, has, readErr := s.readLive(buf, disk, block)
	if err := s.watched[disk].checkRollback(); err != nil {
		return nil, err
	}
	before, saved, err := s.lookUp(disk, block)
	if err != nil {
		return nil, err
	}
	if saved {
		has = before
		readErr = readSparse(s.saved[disk], data, int64(block*Block))
		// The saved blocks are freed if the snapshot ends meanwhile.
		if _, _, err := s.lookUp(disk, block); err != nil {
			return nil, err
		}
	}

	if readErr != nil || s.live[disk].overlay == nil {
		return data, readErr
	}
	return data, fillIn(data, has, under, int64(block*Block))
}

// readLive reads a block of the replica into buf. The last block of a disk may be shorter.
func (s *Snapshot) readLive(buf *[Block]byte, disk int, block uint64) (data []byte, has sectors, err error) {
	data = buf[:min(Block, s.of.disks[disk].Size-block*Block)]
	readAt := func(p []byte, at int64) error { return readSparse(s.live[disk].File, p, at) }
	has, err = readBlock(readAt, s.of.disks[disk], block, data)
	return data, has, err
}

// end makes all further reads fail with the given cause, and frees the saved blocks.
func (s *Snapshot) end(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		s.ended = cause
		go s.closeFiles() // freeing may take long, and a commit or a failover must not wait
	}
}

// closeFiles returns when the saved blocks are freed, even if another call has begun that.
func (s *Snapshot) closeFiles() {
	s.freed.Do(func() {
		closeAll(s.live)
		for _, f := range s.saved {
			f.Close()
		}
		s.space.Release()
	})
}

// Close ends the snapshot.
func (s *Snapshot) Close() {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	s.of.snapshots = slices.DeleteFunc(s.of.snapshots, func(other *Snapshot) bool { return other == s })
	s.end(os.ErrClosed)
}
