package storage

import (
	"errors"
	"fmt"
	"slices"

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
	// A stage that is larger than smallStage leaves hostReserve bytes of the host's memory free.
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

	size  uint64                 // the capacity of all chunks
	share uint64                 // the size that needs no loan
	free  func() (uint64, error) // see Replica.BorrowFrom; nil: loans have no limit
}

// BorrowFrom limits the memory in which checkpoints are staged. A replica may use an eighth of its guest's memory. It
// borrows the rest until the commit, but never more than the number of bytes that free returns. Loans reduce the host's
// free memory, so one replica gets at most half of it, and the next one half of the remainder.
//
// Nobody sets that eighth aside, so a large stage does not get it if the host is about to run out of memory.
func (r *Replica) BorrowFrom(free func() (uint64, error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stage.free = free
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

// grow allocates a chunk. A failed measurement of the free memory is no reason to give up the replica.
func (s *stage) grow(bytes int) error {
	size := s.size + uint64(bytes)
	need := size - min(size, s.share)
	if size > smallStage {
		need = max(need, hostReserve)
	}
	if need > 0 && s.free != nil {
		if free, err := s.free(); err == nil && need > free {
			return ErrTooLarge
		}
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
