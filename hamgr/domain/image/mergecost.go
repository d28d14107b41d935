package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// This file estimates the time and the space that a merge into a guest's own image takes, before that image is touched.
// The overlay's tables say what QEMU would copy, and a few reads say how fast the storage is at present.

const (
	// scanRate is how fast QEMU searches an overlay that is mostly empty, in bytes of the disk per second.
	scanRate = 256 << 30
	// QEMU's job has up to jobRequests in flight, of at most jobRequestSize bytes.
	jobRequests, jobRequestSize = 16, 1 << 20
	// maxSpareSpace is the most that a merge leaves free for other writes, in bytes.
	maxSpareSpace = 1 << 30
)

// EstimateReturn returns the number of disks that Return.Run would merge if it has a limit, and how long that should
// take. The error says why further disks stay on their overlays.
func EstimateReturn(ctx context.Context, h *virt.Host, i virt.Info) (disks int, took time.Duration, err error) {
	overlays, err := ownOverlays(ctx, h, i)
	for _, o := range overlays {
		needed, failure := o.estimate(ctx, h, i.UUID)
		if failure == nil {
			failure = o.checkSound(ctx, h, i.UUID, i.Name)
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("merge disk %s into %s: %w", o.target, o.own.Path, failure))
			continue
		}
		disks, took = disks+1, took+needed
	}
	return disks, took, err
}

func (o ownOverlay) estimate(ctx context.Context, h *virt.Host, uuid string) (time.Duration, error) {
	if err := o.checkPossible(ctx, h, uuid); err != nil {
		return 0, err
	}
	w, err := o.checkAutomatic(ctx)
	if err != nil {
		return 0, err
	}
	took := time.Duration(float64(w.size) / scanRate * float64(time.Second))
	for _, path := range []string{o.path, o.own.Location()} {
		s, err := storageid.Once(ctx, storageid.WorkPatience, "read "+path, func() (speed, error) { return speedOf(path) })
		if err != nil {
			return 0, err
		}
		took += s.timeFor(w)
	}
	return took, nil
}

// checkAutomatic returns what a merge would copy, or an error if the owner has to ask for it.
func (o ownOverlay) checkAutomatic(ctx context.Context) (mergeWork, error) {
	if o.own.MergesOnRequest() {
		return mergeWork{}, errors.New("such an image is merged only on request")
	}
	w, err := storageid.Once(ctx, storageid.WorkPatience, "read "+o.path, func() (mergeWork, error) { return o.survey(ctx) })
	if err != nil {
		return w, err
	}
	return w, o.checkSpace(ctx, w)
}

// span is a part of a disk or of a file.
type span struct{ start, end uint64 }

// mergeWork is what a merge copies, in whole units of copying.
type mergeWork struct {
	size      uint64 // of the disk
	data      []span // ascending; nil if the overlay's tables are unknown
	bytes     uint64 // in data
	fragments uint64 // of data or zeroes, each of which needs a request of its own
}

// survey reads the overlay's tables. They lack the writes that the guest has not flushed yet.
func (o ownOverlay) survey(ctx context.Context) (w mergeWork, err error) {
	f, err := openSparse(o.path, os.O_RDONLY)
	if err != nil {
		return w, err
	}
	defer f.Close()
	tables, err := qcow2.ReadAllocation(f)
	if err != nil { // QEMU is the judge of that.
		return mergeWork{size: o.own.Size, bytes: f.used, fragments: f.used / copyUnit}, nil
	}

	w.size = tables.Size
	var last uint64 // the end of the previous fragment
	err = tables.Walk(func(offset, length uint64) bool { return f.holesIn(offset, length) == length }, func(s qcow2.Stored) error {
		start, end := s.Offset/copyUnit*copyUnit, (s.Offset+s.Length+copyUnit-1)/copyUnit*copyUnit
		if start > last || w.fragments == 0 {
			w.fragments++
		}
		last = end
		if s.Zero && !o.own.Block { // A file gets a hole, but a device may have to be filled.
			return ctx.Err()
		}
		if n := len(w.data); n == 0 || w.data[n-1].end < start {
			w.data = append(w.data, span{start, start})
		}
		open := &w.data[len(w.data)-1]
		w.bytes, open.end = w.bytes+end-open.end, end
		return ctx.Err()
	})
	return w, err
}

// freeBytes returns the free space of a file's file system. Tests replace it.
var freeBytes = func(path string) (uint64, error) {
	var fs unix.Statfs_t
	err := asuser.OrOwner(path, func() error { return unix.Statfs(path, &fs) })
	return fs.Bavail * uint64(fs.Bsize), err
}

// checkSpace returns an error if a merge could fill the file system of the image. The image would keep that space after
// a failure, and all guests on a full file system pause. An eighth of the growth is added for tables and other writes.
func (o ownOverlay) checkSpace(ctx context.Context, w mergeWork) error {
	if o.own.Block {
		return nil
	}
	path := o.own.Location()
	growth, err := storageid.Once(ctx, storageid.WorkPatience, "read "+path, func() (uint64, error) {
		return growthOf(ctx, path, o.own.Format, w)
	})
	if err != nil {
		return err
	}
	free, err := storageid.Call(ctx, path, func() (uint64, error) { return freeBytes(path) })
	if err == nil && growth+min(growth/8, maxSpareSpace) > free {
		err = fmt.Errorf("that could fill its file system; the image may grow by %d MiB, and %d MiB are free", growth>>20, free>>20)
	}
	return err
}

// growthOf returns by how many bytes a merge makes a qcow2 or raw file grow.
func growthOf(ctx context.Context, path, format string, w mergeWork) (uint64, error) {
	f, err := openSparse(path, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if format == "qcow2" && w.data != nil {
		if tables, err := qcow2.ReadAllocation(f); err == nil {
			return f.growthOfQcow2(ctx, tables, w.data)
		}
	}
	if format == "qcow2" {
		return w.bytes, nil
	}

	holes := w.bytes
	if w.data != nil && f.showsHoles() {
		holes = 0
		for _, s := range w.data {
			holes += f.holesIn(s.start, s.end-s.start)
		}
	}
	return min(holes, max(f.size, w.size, f.used)-f.used), nil // Preallocated space looks like a hole.
}

// growthOfQcow2 counts the clusters that the image does not have for itself, and the holes below those that it has.
func (f *sparseFile) growthOfQcow2(ctx context.Context, tables *qcow2.Allocation, data []span) (uint64, error) {
	var added, holes, next uint64
	cluster, showsHoles := tables.ClusterSize, f.showsHoles()
	for _, s := range data {
		for next = max(next, s.start/cluster*cluster); next < s.end; next += cluster {
			switch at, err := tables.Place(next); {
			case err != nil || ctx.Err() != nil:
				return 0, errors.Join(err, ctx.Err())
			case at == 0:
				added += cluster
			case showsHoles:
				holes += f.holesIn(at, cluster)
			default:
				holes += cluster
			}
		}
	}
	return added + min(holes, max(f.size, f.used)-f.used), nil
}

// ExpectedGrowth returns the space to keep free for an overlay, in bytes: as much as it has taken so far, unless it would
// cover its whole disk before. It waits for the overlay's storage without a limit.
func ExpectedGrowth(overlay string) (uint64, error) {
	f, err := openSparse(overlay, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := qcow2.ReadSize(f)
	return min(f.used, max(size, f.used)-f.used), err
}

// checkFits returns an error if the disk has become larger than its raw device, which a merge cannot extend.
func (o ownOverlay) checkFits(ctx context.Context) error {
	if !o.own.Block || o.own.Format != "raw" && o.own.Format != "host_device" {
		return nil
	}
	device := o.own.Location()
	_, err := storageid.Call(ctx, device, func() (any, error) {
		overlay, err := openSparse(o.path, os.O_RDONLY)
		if err != nil {
			return nil, err
		}
		defer overlay.Close()
		base, err := openSparse(device, os.O_RDONLY)
		if err != nil {
			return nil, err
		}
		defer base.Close()
		size, err := qcow2.ReadSize(overlay)
		if err == nil && size > base.size {
			err = fmt.Errorf("disk %s has grown beyond that device; extend %s to %d bytes first", o.target, device, size)
		}
		return nil, err
	})
	return err
}

// sparseFile is an image that is open for reading.
type sparseFile struct {
	*os.File
	size, used uint64 // in bytes; a device uses none

	hole, data span // adjacent, and found last
}

func openSparse(path string, flags int) (*sparseFile, error) {
	f := new(sparseFile)
	if err := asuser.OrOwner(path, func() (err error) {
		f.File, err = os.OpenFile(path, flags|unix.O_NONBLOCK, 0) // A FIFO in place of an image must not block.
		return err
	}); err != nil {
		return nil, err
	}
	var st unix.Stat_t
	size, err := f.Seek(0, io.SeekEnd)
	if err = errors.Join(err, unix.Fstat(int(f.Fd()), &st)); err != nil {
		f.Close()
		return nil, err
	}
	f.size, f.used = uint64(size), uint64(st.Blocks)*statBlockSize
	return f, nil
}

// nextData returns the first offset from this one on that is not known to be in a hole, or the size.
func (f *sparseFile) nextData(offset uint64) uint64 {
	switch start, err := f.Seek(int64(offset), unix.SEEK_DATA); {
	case err == nil:
		return uint64(start)
	case errors.Is(err, unix.ENXIO):
		return f.size
	}
	return min(offset, f.size)
}

// showsHoles reports whether the file system tells where the holes are. NFS before version 4.2 does not.
func (f *sparseFile) showsHoles() bool {
	first, err := f.Seek(0, unix.SEEK_HOLE)
	return err == nil && uint64(first) < f.size || f.used >= f.size
}

// holesIn returns how many bytes of a range are in holes, or beyond the end of the file.
func (f *sparseFile) holesIn(offset, length uint64) (holes uint64) {
	for end := offset + length; offset < end; offset = f.data.end {
		if offset < f.hole.start || offset >= f.data.end {
			start := f.nextData(offset)
			if start >= f.size {
				return holes + end - offset
			}
			f.hole, f.data = span{offset, start}, span{start, f.size}
			if next, err := f.Seek(int64(start), unix.SEEK_HOLE); err == nil && uint64(next) > start {
				f.data.end = uint64(next)
			}
		}
		holes += max(min(f.hole.end, end), offset) - offset
	}
	return holes
}

// speed is what storage takes for a job's requests. It is zero if that is unknown.
type speed struct {
	perRequest time.Duration // for a small one, while others are in flight
	perMiB     time.Duration // in addition
}

func (s speed) timeFor(w mergeWork) time.Duration {
	return time.Duration(w.fragments)*s.perRequest + time.Duration(w.bytes>>20)*s.perMiB
}

// speedOf measures the storage of an image by a few reads. Tests replace it.
var speedOf = func(path string) (s speed, err error) {
	f, err := openSparse(path, os.O_RDONLY|unix.O_DIRECT)
	if errors.Is(err, unix.EINVAL) { // The page cache would hide the storage.
		return s, nil
	}
	if err != nil {
		return s, err
	}
	defer f.Close()
	s.perRequest = f.timePerRead(jobRequests, directBlock)
	s.perMiB = max(f.timePerRead(jobRequests/4, jobRequestSize), s.perRequest) - s.perRequest
	return s, nil
}

// directBlock is the alignment that direct I/O needs on any device, in bytes.
const directBlock = 4096

// timePerRead reads up to n pieces of data from all over the file at the same time, and divides their time by their number.
func (f *sparseFile) timePerRead(n, length uint64) time.Duration {
	var offsets []uint64
	for i, next := uint64(0), uint64(0); i < n; i++ {
		at := f.nextData(max(next, f.size/n*i)) / directBlock * directBlock
		if next = at + max(length, copyUnit); at+length <= f.size {
			offsets = append(offsets, at)
		}
	}
	buffers, err := unix.Mmap(-1, 0, int(n*length), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_POPULATE)
	if err != nil {
		return 0
	}
	defer func() { _ = unix.Munmap(buffers) }() // It fails only for a wrong address.

	var reads sync.WaitGroup
	began := time.Now()
	for i, at := range offsets {
		reads.Go(func() { _, _ = f.ReadAt(buffers[uint64(i)*length:][:length], int64(at)) }) // The merge reports errors.
	}
	reads.Wait()
	return time.Since(began) / time.Duration(max(1, len(offsets)))
}
