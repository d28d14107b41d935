package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"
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

	lender     *Lender // nil: loans have no limit
	allowance  uint64  // the size that needs no loan
	unreserved uint64  // the part of the guest's memory that Replica.Reserve has yet to allocate
}

// StageAllowance returns how much memory admission counts for the checkpoints of a guest, beside the guest's own.
func StageAllowance(memory uint64) uint64 { return max(memory/stageShare, smallStage) }

// Lender lends a host's free memory to its replicas, apart from the guests' memory that they have yet to allocate.
type Lender struct {
	// Free returns the host's free memory in bytes.
	Free func() (uint64, error)

	unreserved atomic.Uint64 // the sum of stage.unreserved
}

// BorrowFrom limits the memory in which checkpoints are staged, and must precede Reserve. A replica may use its
// StageAllowance. It borrows the rest until the commit, but never more than the lender has left. Loans reduce the host's
// free memory, so one replica gets at most half of it, and the next one half of the remainder.
//
// Admission does not set the allowances aside, so a large stage does not get its own if the host is about to run out
// of memory.
func (r *Replica) BorrowFrom(l *Lender) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, counted := &r.stage, uint64(0)
	for i, b := range r.layout.Blocks {
		s.unreserved += b.Size
		if !r.images[i].huge { // Admission counts nothing for huge pages, so such a guest borrows instead.
			counted += b.Size
		}
	}
	s.lender, s.allowance = l, StageAllowance(counted)
	s.share = min(s.share, s.allowance)
	l.unreserved.Add(s.unreserved)
}

// reserved records that Reserve has allocated a part of the guest's memory.
func (r *Replica) reserved(bytes uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stage.release(bytes)
}

// release tells the lender that it need no longer set aside a part of the guest's memory.
func (s *stage) release(bytes uint64) {
	if bytes = min(bytes, s.unreserved); bytes > 0 {
		s.unreserved -= bytes
		s.lender.unreserved.Add(-bytes)
	}
}

// close frees all chunks, and gives up the replica's claim to memory.
func (s *stage) close() {
	s.release(s.unreserved)
	s.keep(0)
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

// fits reports whether the host can spare the memory for a stage of this size. A failed measurement of the free memory
// is no reason to give up the replica.
func (s *stage) fits(size uint64) bool {
	if size <= smallStage || s.lender == nil {
		return true
	}
	need := uint64(hostReserve)
	if size > s.allowance {
		need = max(need, size-s.allowance) + s.lender.unreserved.Load()
	}
	free, err := s.lender.Free()
	return err != nil || need <= free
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
	s.chunks, s.size = append(s.chunks, chunk), size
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
		s.chunks, s.size = slices.Delete(s.chunks, last, last+1), s.size-uint64(cap(chunk))
	}
}
