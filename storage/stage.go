package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
)

// ErrTooLarge means that the host cannot spare the memory to stage a checkpoint. The last commit is not affected.
var ErrTooLarge = errors.New("storage: the checkpoint exceeds its memory budget")

const (
	// stageShare divides the guest's memory. Admission counts the result for staging.
	stageShare = 8
	// chunkSize is the unit in which a stage allocates memory.
	chunkSize = 1 << 20
	// minChunks is the number of chunks that a stage keeps however small its checkpoints are.
	minChunks = 8
	// Every replica may stage smallStage bytes, because an eighth of a small guest's memory would throttle its ordinary
	// work. A larger stage leaves hostReserve bytes of the host's memory free.
	smallStage, hostReserve = 32 << 20, 64 << 20

	// recallTime limits the wait for the loans of other replicas.
	recallTime = time.Second
)

// stage is a checkpoint on its way in. Its memory is outside the Go heap, where the garbage collector would reserve as
// much again, and would return it to the host only minutes later.
type stage struct {
	epoch  uint64   // 0: none under way
	chunks [][]byte // hold whole page records, and are reused for the next checkpoint
	used   int      // chunks[:used] belong to this checkpoint
	count  uint64   // of the records that have arrived
	device []byte

	expanded []byte // the records of the latest frame, whose memory is reused for the next

	size  uint64 // the capacity of all chunks
	share uint64 // an eighth of the guest's memory, which limits the chunks that are kept for reuse

	lender    *Lender // nil: loans have no limit
	allowance uint64  // the size that needs no loan
}

// StageAllowance returns how much memory admission counts for the checkpoints of a guest, beside the guest's own.
func StageAllowance(memory uint64) uint64 { return max(memory/stageShare, smallStage) }

// Lender lends a host's free memory to its replicas, apart from the guests' memory that they have yet to allocate.
type Lender struct {
	// Free returns the host's free memory in bytes.
	Free func() (uint64, error)

	unreserved sync.Map     // the size of each *image that may not be allocated completely
	borrowers  atomic.Int32 // the stages that exceed their allowance
	entitled   atomic.Int32 // the stages that wait for memory within their allowance
}

// BorrowFrom limits the memory in which checkpoints are staged, and must precede Reserve. A replica may use its
// StageAllowance. It borrows the rest until the commit, but never more than the lender has left. Loans reduce the host's
// free memory, so one replica gets at most half of it, and the next one half of the remainder.
//
// Admission does not set the allowances aside, so a large stage does not get its own if the host is about to run out
// of memory. The borrowers then have to give theirs up.
func (r *Replica) BorrowFrom(l *Lender) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, counted := &r.stage, uint64(0)
	for i, b := range r.layout.Blocks {
		if !r.images[i].huge { // Admission counts nothing for huge pages, so such a guest borrows instead.
			counted += b.Size
			l.unreserved.Store(r.images[i], b.Size)
		}
	}
	s.lender, s.allowance = l, StageAllowance(counted)
	s.share = min(s.share, s.allowance)
}

// promised returns the memory that the replicas have yet to allocate. It asks the files, because the first copy
// allocates pages as well as Reserve.
func (l *Lender) promised() (bytes uint64) {
	for i, size := range l.unreserved.Range {
		var stat unix.Stat_t
		if control(i.(*image).backing, "stat", func(fd int) error { return unix.Fstat(fd, &stat) }) == nil {
			bytes += size.(uint64) - min(size.(uint64), uint64(stat.Blocks)*statBlock)
		}
	}
	return bytes
}

// forget ends the promise for images that are allocated or closed. l may be nil.
func (l *Lender) forget(images ...*image) {
	for _, i := range images {
		if l != nil {
			l.unreserved.Delete(i)
		}
	}
}

func (s *stage) reset(epoch uint64) {
	s.epoch, s.used, s.count, s.device = epoch, 0, 0, nil
}

// add appends page records.
func (s *stage) add(records []byte) error {
	for s.used == 0 || len(s.chunks[s.used-1])+len(records) > cap(s.chunks[s.used-1]) {
		if s.used == len(s.chunks) {
			if err := s.grow(max(chunkSize, len(records))); err != nil {
				return err
			}
		}
		s.chunks[s.used] = s.chunks[s.used][:0]
		s.used++
	}
	s.chunks[s.used-1] = append(s.chunks[s.used-1], records...)
	return nil
}

// fits reports whether the host can spare the memory for a stage of this size. A stage within its allowance waits for
// the loans of others, which end with their commits, or when they next try to grow.
func (s *stage) fits(size uint64) bool {
	l := s.lender
	switch {
	case size <= smallStage || l == nil:
		return true
	case size > s.allowance:
		return l.entitled.Load() == 0 && l.has(max(hostReserve, size-s.allowance)+l.promised())
	case l.has(hostReserve):
		return true
	}

	l.entitled.Add(1)
	defer l.entitled.Add(-1)
	wait.Within(context.Background(), recallTime, recallTime/500, func() bool {
		return l.borrowers.Load() == 0 || l.has(hostReserve)
	})
	return l.has(hostReserve)
}

// has reports whether so much memory is free. A failed measurement is no reason to give up a replica.
func (l *Lender) has(bytes uint64) bool {
	free, err := l.Free()
	return err != nil || bytes <= free
}

// resize records a new size.
func (s *stage) resize(size uint64) {
	if borrowed, borrows := s.size > s.allowance, size > s.allowance; s.lender != nil && borrows != borrowed {
		s.lender.borrowers.Add(map[bool]int32{true: 1, false: -1}[borrows])
	}
	s.size = size
}

// grow allocates a chunk.
func (s *stage) grow(bytes int) error {
	size := s.size + uint64(bytes)
	if !s.fits(size) {
		return ErrTooLarge
	}
	chunk, err := unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrTooLarge, err)
	}
	s.chunks = append(s.chunks, chunk)
	s.resize(size)
	return nil
}

// shrink returns what was borrowed, and frees half of the chunks if the staged checkpoint has needed far fewer. The
// caller must reset the stage.
func (s *stage) shrink() {
	if s.used < len(s.chunks)/4 && len(s.chunks) > minChunks {
		s.keep(s.size / 2)
	}
	s.keep(max(s.share/4*3, chunkSize)) // The primary aims at half of the share, and the session needs other buffers too.
}

// keep frees chunks until the stage has at most this size.
func (s *stage) keep(size uint64) {
	for s.size > size {
		last := len(s.chunks) - 1
		chunk := s.chunks[last]
		_ = unix.Munmap(chunk[:cap(chunk)]) // It fails only for memory that Mmap has not returned.
		s.chunks = slices.Delete(s.chunks, last, last+1)
		s.resize(s.size - uint64(cap(chunk)))
	}
}
