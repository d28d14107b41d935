package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// directAlignment is what O_DIRECT requires of offsets, lengths and buffers on any common device, in bytes.
const directAlignment = 4096

// unreadable is the checksum of a block that the device cannot read. In practice no data has this checksum, so the
// block differs from the guest's and is written again.
var unreadable = wire.Sum(bytes.Repeat([]byte{0xff}, len(wire.Sum{})))

// View reads a replica's disks from their device, bypassing the page cache. Unlike a Snapshot, it shows later commits,
// so a block that is being committed may read as a mixture of old and new data. It is safe for concurrent use.
type View struct {
	replica *Disks

	mu     sync.Mutex // guards what follows
	files  []*os.File
	buffer []byte // one block, aligned to a page; nil after Close
}

// View opens a view of the disks. Errors: ErrEmpty, ErrBroken, ErrMerging, ErrReplicaEnded.
func (d *Disks) View() (*View, error) {
	if err := d.viewable(); err != nil {
		return nil, err
	}
	buffer, err := unix.Mmap(-1, 0, Block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("allocate a buffer for direct reads: %w", err)
	}
	v := &View{replica: d, buffer: buffer}
	for i := range d.disks {
		f, err := os.OpenFile(d.Path(i), os.O_RDONLY|unix.O_DIRECT, 0)
		if errors.Is(err, unix.EINVAL) { // The file system has no direct I/O, such as tmpfs before Linux 6.6.
			f, err = os.Open(d.Path(i))
		}
		if err != nil {
			v.Close()
			return nil, err
		}
		v.files = append(v.files, f)
	}
	return v, nil
}

// viewable returns an error unless the files contain the last commit.
func (d *Disks) viewable() error {
	if _, err := d.Committed(); err != nil {
		return err
	}
	if merged, _ := d.Merged(); !merged { // Committed has returned the same error.
		return ErrMerging
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended {
		return ErrReplicaEnded
	}
	return nil
}

// Sums returns the checksums of consecutive blocks of a disk. For an overlay, backing is its backing image.
func (v *View) Sums(disk int, first, count uint64, backing io.ReaderAt) (sums []wire.Sum, err error) {
	err = v.Blocks(disk, first, count, backing, func(data []byte) error {
		sum := unreadable
		if data != nil {
			sum = wire.SumOf(data)
		}
		sums = append(sums, sum)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return sums, nil
}

// Blocks is like Sums, but passes each block to visit, which must not keep it. A block that the device cannot read is
// nil.
func (v *View) Blocks(disk int, first, count uint64, backing io.ReaderAt, visit func(data []byte) error) error {
	if err := v.check(disk, first, count); err != nil {
		return err
	}
	d := v.replica.disks[disk]
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.buffer == nil {
		return os.ErrClosed
	}
	for block := first; block < first+count; block++ {
		data, has, err := v.readBlock(disk, block)
		if errors.Is(err, unix.EIO) {
			data, err = nil, nil
		} else if err == nil && d.Backing != nil {
			err = fillIn(data, has, backing, int64(block*Block))
		}
		if err != nil {
			return fmt.Errorf("read block %d of disk %s: %w", block, d.Target, err)
		}
		if err := visit(data); err != nil {
			return err
		}
	}
	return nil
}

func (v *View) check(disk int, first, count uint64) error {
	if err := v.replica.checkRange(disk, first, count); err != nil {
		return err
	}
	return v.replica.viewable()
}

// readBlock returns a block in v.buffer. For an overlay it also reports which sectors the overlay contains.
func (v *View) readBlock(disk int, block uint64) (data []byte, has sectors, err error) {
	d, at := v.replica.disks[disk], block*Block
	length := min(Block, d.Size-at)
	if d.Backing != nil {
		l := layoutOf(d.Size)
		entriesAt := l.l2*cluster + block*uint64(len(has))*tableEntry
		entries, err := v.read(disk, entriesAt, divideUp(length, cluster)*tableEntry)
		if err != nil {
			return nil, has, err
		}
		has = sectorsIn(entries)
		at += l.data * cluster
	}
	data, err = v.read(disk, at, length)
	return data, has, err
}

// read returns a part of a file in v.buffer. What lies beyond the end of the file reads as zeroes.
func (v *View) read(disk int, at, length uint64) ([]byte, error) {
	skip := at % directAlignment
	aligned := v.buffer[:divideUp(skip+length, directAlignment)*directAlignment]
	for {
		// ReadAt would follow a short read at the end of the file with a second one, which is not aligned.
		n, err := unix.Pread(int(v.files[disk].Fd()), aligned, int64(at-skip))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return nil, err
		}
		clear(aligned[n:])
		return aligned[skip:][:length], nil
	}
}

// Close releases the view. It waits for a read that is in progress.
func (v *View) Close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range v.files {
		f.Close()
	}
	if v.buffer != nil {
		_ = unix.Munmap(v.buffer) // It fails only for memory that Mmap has not returned.
	}
	v.files, v.buffer = nil, nil
}
