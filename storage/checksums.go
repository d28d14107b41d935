package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// This file is the backup host's side of a checksum resync, which fills a new replica without receiving every block.
// The primary sends the checksums of its blocks. This host supplies each block that it already has, and asks for the
// rest. It has two sources: an older copy of the guest's disks, which is only read, and the data that an interrupted
// attempt has left in the replica's own files.
//
// The guest keeps writing meanwhile, and those writes arrive over the same connection. The resync ends with the
// replica's first commit, that is, when the first checkpoint has been applied.

// Older is one disk of an older copy, opened for reading. If it is an *os.File, it must be a raw image, and equal
// blocks are shared with it where the file system supports reflinks.
type Older interface {
	io.ReaderAt
	io.Closer
}

// comparison is the state of a checksum resync.
type comparison struct {
	touched   []bits // for each disk, the blocks that the primary has written since the resync began
	continued bool   // the files contain data of an interrupted copy

	older   []Older // one for each disk; nil without an older copy
	broken  []bool  // the older disk has failed a read, and further attempts could take long
	noClone []bool  // the older disk cannot share blocks with the new one

	unchanged *wire.Moment  // the point in the guest's history that the older disks equal; nil if unknown
	versions  []FileVersion // unchanged is true only while the older files match these
}

func newComparison(disks []wire.Disk) *comparison {
	c := &comparison{broken: make([]bool, len(disks)), noClone: make([]bool, len(disks))}
	for _, disk := range disks {
		c.touched = append(c.touched, makeBits(divideUp(disk.Size, wire.SumBlock)))
	}
	return c
}

// TakeFrom sets the older disks that later calls of Differ read from, one for each disk of the guest. It does not read
// them itself. They are closed when the resync ends.
func (d *Disks) TakeFrom(disks []Older) { d.TakeUnchanged(disks, nil, nil) }

// TakeUnchanged is like TakeFrom, for disks that are known to equal the guest's at a point in its history. For a block
// that the guest has not written since then, the primary may send the placeholder wire.Unchanged instead of a checksum,
// and Differ takes the block without comparing it. Differ stops using the disks if one of their files no longer matches
// versions.
func (d *Disks) TakeUnchanged(disks []Older, at *wire.Moment, versions []FileVersion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.compare == nil {
		d.compare = newComparison(d.disks)
	}
	d.compare.older, d.compare.unchanged, d.compare.versions = disks, at, versions
}

// Offer returns the part of the answer to a HELLO that tells the primary which resync is possible.
func (d *Disks) Offer() wire.Accepted {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.compare == nil {
		return wire.Accepted{Since: d.since}
	}
	return wire.Accepted{Older: true, Unchanged: d.compare.unchanged}
}

// closeOlder continues a resync without its older disks, and reports whether it had any. If they were deleted for their
// space, only closing them frees it. c may be nil.
func (c *comparison) closeOlder() bool {
	if c == nil || c.older == nil {
		return false
	}
	for _, disk := range c.older {
		disk.Close()
	}
	c.older = nil
	return true
}

func (d *Disks) endComparison() {
	d.compare.closeOlder()
	d.compare = nil
}

// touch records a write that has arrived from the primary. It is newer than any block that this host could supply.
func (c *comparison) touch(w wire.DiskWrite) {
	for b := w.Offset / wire.SumBlock; w.Length > 0 && b <= (w.Offset+w.Length-1)/wire.SumBlock; b++ {
		c.touched[w.Disk].set(b)
	}
}

// Differ answers a checksum request. It writes each block that this host can supply into the replica, and returns true
// for the other blocks, which the primary has to send.
func (d *Disks) Differ(q wire.Sums) (missing []bool, err error) {
	err = d.withSpace(func() error { missing, err = d.differ(q); return err })
	return missing, err
}

func (d *Disks) differ(q wire.Sums) ([]bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkRequest(q); err != nil {
		return nil, err
	}
	if v, err := d.files[q.Disk].capacity(); err == nil && d.space.Load().available(v) <= 0 {
		return nil, errReserved(d.files[q.Disk])
	}
	r := &sumRequest{q: q, comparison: d.compare, file: d.files[q.Disk], size: d.disks[q.Disk].Size}
	if err := d.afterInitialWrite(d.unlessEvicted(q.Disk, r.answer)); err != nil {
		return nil, err
	}
	r.file.writeBack()
	return r.missing, nil
}

// checkRequest returns an error unless a resync is in progress, and the request is about whole blocks of a disk.
func (d *Disks) checkRequest(q wire.Sums) error {
	inside := q.Offset%Block == 0 && d.checkRange(q.Disk, q.Offset/Block, uint64(len(q.Sums))) == nil
	if d.compare == nil || d.copied || d.ended || !inside {
		return cmp.Or(d.broken, fmt.Errorf("%w: unexpected checksum request", wire.ErrCorrupt))
	}
	return nil
}

// sumRequest is one call of Differ. Its methods address blocks by their index in the request.
type sumRequest struct {
	q wire.Sums
	*comparison
	file    *diskFile
	size    uint64 // of the disk
	missing []bool // the block is not known to be right yet
}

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
