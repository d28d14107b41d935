package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/safepath"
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
		f, err := safepath.OpenFile(DataOf(d.Path(i)), os.O_RDONLY|unix.O_DIRECT, 0)
		if errors.Is(err, unix.EINVAL) { // The file system has no direct I/O, such as tmpfs before Linux 6.6.
			f, err = safepath.Open(DataOf(d.Path(i)))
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

	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.staging != nil:
		return ErrMerging
	case d.ended:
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
	return sums, err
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
		data, err := v.read(disk, block, backing)
		if err != nil {
			return fmt.Errorf("read block %d of disk %s: %w", block, d.Target, err)
		}
		if err := visit(data); err != nil {
			return err
		}
	}
	return nil
}

// read returns a block in v.buffer, or nil if the device cannot read it. The caller holds v.mu.
func (v *View) read(disk int, block uint64, backing io.ReaderAt) ([]byte, error) {
	d := v.replica.disks[disk]
	data := v.buffer[:min(Block, d.Size-block*Block)]
	has, err := readBlock(func(p []byte, at int64) error { return v.readAt(disk, p, at) }, d, block, data)
	if errors.Is(err, unix.EIO) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	if d.Backing == nil {
		return data, nil
	}
	return data, fillIn(data, has, backing, int64(block*Block))
}

func (v *View) check(disk int, first, count uint64) error {
	if err := v.replica.checkRange(disk, first, count); err != nil {
		return err
	}
	return v.replica.viewable()
}

// readAt reads a part of a file through v.buffer. What lies beyond the end of the file reads as zeroes.
func (v *View) readAt(disk int, p []byte, at int64) error {
	skip := uint64(at) % directAlignment
	aligned := v.buffer[:divideUp(skip+uint64(len(p)), directAlignment)*directAlignment]
	return control(v.files[disk], "read", func(fd int) error {
		// ReadAt would follow a short read at the end of the file with a second one, which is not aligned.
		n, err := unix.Pread(fd, aligned, at-int64(skip))
		clear(aligned[max(n, 0):])
		copy(p, aligned[skip:])
		return err
	})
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
