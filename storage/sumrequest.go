package storage

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// sumRequest is one call of Differ. Its methods address blocks by their index in the request.
type sumRequest struct {
	q wire.Sums
	*comparison
	file    *diskFile
	size    uint64 // of the disk
	missing []bool // the block is not known to be right yet
}

// answer supplies every block that this host has, and leaves the others marked in r.missing.
func (r *sumRequest) answer() error {
	r.missing = slices.Repeat([]bool{true}, len(r.q.Sums))
	if err := r.supplyZeroes(); err != nil {
		return err
	}
	if r.continued {
		// The page cache may still hold data whose write-back failed during the interrupted attempt.
		at, length := r.span(0, len(r.missing))
		_ = r.file.control("fadvise", func(fd int) error { return unix.Fadvise(fd, at, length, unix.FADV_DONTNEED) })
		if err := r.verify(0, len(r.missing)); err != nil {
			return err
		}
	}
	if r.older == nil || r.broken[r.q.Disk] {
		return nil
	}
	return r.takeOlder()
}

// pending reports whether this host should still try to supply a block.
func (r *sumRequest) pending(i int) bool {
	return r.missing[i] && !r.touched[r.q.Disk].isSet(r.q.Offset/wire.SumBlock+uint64(i))
}

// runs yields the start and the end of each maximal range of blocks that match.
func (r *sumRequest) runs(match func(i int) bool) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for to := 0; to < len(r.missing); to++ {
			from := to
			for to < len(r.missing) && match(to) {
				to++
			}
			if to > from && !yield(from, to) {
				return
			}
		}
	}
}

// span returns the bytes of a range of blocks. The last block of a disk may be short.
func (r *sumRequest) span(from, to int) (at, length int64) {
	start := r.q.Offset + uint64(from)*wire.SumBlock
	end := min(r.q.Offset+uint64(to)*wire.SumBlock, r.size)
	return int64(start), int64(end - start)
}

// supplyZeroes supplies the blocks that are all zeroes on the primary. A new file already has holes there.
func (r *sumRequest) supplyZeroes() error {
	for from, to := range r.runs(func(i int) bool { return r.pending(i) && r.q.Sums[i] == wire.Sum{} }) {
		if r.continued {
			if err := r.file.punch(r.span(from, to)); err != nil {
				return err
			}
		}
		clear(r.missing[from:to]) // these blocks are no longer missing
	}
	return nil
}

// verify accepts the blocks of a range that already have the right checksum in the new file.
func (r *sumRequest) verify(from, to int) error {
	buf := make([]byte, wire.SumBlock)
	for i := from; i < to; i++ {
		if !r.pending(i) || r.q.Sums[i] == wire.Unchanged {
			continue
		}
		at, length := r.span(i, i+1)
		if _, err := r.file.ReadAt(buf[:length], at); err != nil {
			return err
		}
		r.missing[i] = wire.SumOf(buf[:length]) != r.q.Sums[i]
	}
	return nil
}

// trusts reports whether a block of the older disk is right without a comparison.
func (r *sumRequest) trusts(i int) bool {
	return r.unchanged != nil && r.q.Sums[i] == wire.Unchanged
}

func (r *sumRequest) takeOlder() error {
	for from, to := range r.runs(r.pending) {
		if r.clone(from, to) {
			r.acceptClone(from, to)
		} else if err := r.copy(from, to); err != nil {
			return err
		}
	}
	if CheckVersions(r.versions) != nil { // somebody has changed the older disk, perhaps during this request
		r.broken[r.q.Disk] = true
		for i := range r.missing {
			r.missing[i] = r.missing[i] || r.trusts(i)
		}
	}
	return nil
}

// clone shares a range with the older disk, and reports whether that has worked.
func (r *sumRequest) clone(from, to int) bool {
	source, isFile := r.older[r.q.Disk].(*os.File)
	if !isFile || r.noClone[r.q.Disk] {
		return false
	}
	at, length := r.span(from, to)
	shared := unix.FileCloneRange{
		Src_fd: int64(source.Fd()), Src_offset: uint64(at), Src_length: uint64(length), Dest_offset: uint64(at),
	}
	err := r.file.control("clone", func(fd int) error { return unix.IoctlFileCloneRange(fd, &shared) })
	r.noClone[r.q.Disk] = err != nil
	return err == nil
}

// acceptClone decides which blocks of a cloned range are right. It reads them from the replica, because the older disk
// could change between a comparison and the cloning. The primary overwrites the blocks that are not accepted.
func (r *sumRequest) acceptClone(from, to int) {
	if r.verify(from, to) != nil {
		r.broken[r.q.Disk], r.noClone[r.q.Disk] = true, true
	}
	for i := from; i < to; i++ {
		r.missing[i] = r.missing[i] && !r.trusts(i)
	}
}

// copy writes those blocks of a range that are right on the older disk.
func (r *sumRequest) copy(from, to int) error {
	const atOnce = wire.MaxDiskWrite / wire.SumBlock
	buf := make([]byte, min(to-from, atOnce)*wire.SumBlock)
	for ; from < to && !r.broken[r.q.Disk]; from += atOnce {
		end := min(from+atOnce, to)
		start, length := r.span(from, end)
		n, err := r.older[r.q.Disk].ReadAt(buf[:length], start)
		if err != nil && !errors.Is(err, io.EOF) {
			r.broken[r.q.Disk] = true
			return nil
		}

		for i := from; i < end; i++ {
			at, size := r.span(i, i+1)
			block := buf[at-start:][:size]
			wasRead := at-start+size <= int64(n)
			isRight := wasRead && (r.trusts(i) || wire.SumOf(block) == r.q.Sums[i])
			if !isRight {
				continue
			}
			if err := r.write(block, at); err != nil {
				return err
			}
			r.missing[i] = false
		}
	}
	return nil
}

// write writes a block unless the file has it already.
func (r *sumRequest) write(block []byte, at int64) error {
	if r.continued {
		current := make([]byte, len(block))
		if _, err := r.file.ReadAt(current, at); err != nil || bytes.Equal(current, block) {
			return err
		}
	}
	if wire.IsZero(block) {
		return r.file.punch(at, int64(len(block)))
	}
	_, err := r.file.WriteAt(block, at)
	return err
}
