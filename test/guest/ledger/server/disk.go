package server

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	blockSize  = 4096
	diskBlocks = 2048 // of each disk are written at random; what follows them is for records
	bufBlocks  = 64   // a request to the disk has at most
)

// disk is one of the guest's disks. Each of its blocks holds zeroes, or what its place and its version say.
// The guest's memory knows the version that was written last, so a disk and a memory of two different
// moments are found out. Every request goes past the kernel's cache: a block in the cache is as old as the
// memory, whatever the disk has.
type disk struct {
	name string
	file *os.File
	size int // in blocks

	mu       sync.Mutex // guards what follows; held during requests to the disk
	buf      []byte     // as such a request wants it
	want     []byte     // a block
	versions []uint64   // of the first diskBlocks; 0: zeroes
	last     uint64     // the highest version
}

// openDisk takes over the disk as it is: it may have been written before the guest booted.
func openDisk(path string) (*disk, error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, fmt.Errorf("ledger: disk: %w", err)
	}
	d := &disk{name: filepath.Base(path), file: f, want: make([]byte, blockSize), versions: make([]uint64, diskBlocks)}
	size, err := f.Seek(0, 2)
	if err == nil {
		d.size = int(size / blockSize)
		d.buf, err = unix.Mmap(-1, 0, bufBlocks*blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	}
	if err == nil && d.size <= diskBlocks {
		err = fmt.Errorf("it has %d MiB; want more than %d", size>>20, diskBlocks*blockSize>>20)
	}
	if err == nil {
		err = d.each(0, diskBlocks, d.adopt)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("ledger: disk %s: %w", path, err), d.close())
	}
	return d, nil
}

func (d *disk) close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := d.file.Close()
	if d.buf != nil {
		err = errors.Join(err, unix.Munmap(d.buf))
		d.buf = nil
	}
	return err
}

// each reads blocks, and gives them to f until it returns an error.
func (d *disk) each(from, to int, f func(at int, block []byte) error) error {
	for at := from; at < to; at += bufBlocks {
		buf := d.buf[:min(bufBlocks, to-at)*blockSize]
		if _, err := d.file.ReadAt(buf, int64(at)*blockSize); err != nil {
			return err
		}
		for i := range len(buf) / blockSize {
			if err := f(at+i, buf[i*blockSize:][:blockSize]); err != nil {
				return err
			}
		}
	}
	return nil
}

// adopt takes a block's version over. A block that has none is left as version 0, so that checks find it.
func (d *disk) adopt(at int, block []byte) error {
	d.versions[at] = binary.LittleEndian.Uint64(block)
	if d.compare(at, block) != nil {
		d.versions[at] = 0
	}
	d.last = max(d.last, d.versions[at])
	return nil
}

// compare returns an error when a block does not hold its version.
func (d *disk) compare(at int, block []byte) error {
	version := d.versions[at]
	if fill(d.want, at, version); bytes.Equal(block, d.want) {
		return nil
	}
	has := binary.LittleEndian.Uint64(block)
	if fill(d.want, at, has); bytes.Equal(block, d.want) {
		return fmt.Errorf("block %d has version %d, and version %d was written last", at, has, version)
	}
	return fmt.Errorf("block %d has neither version %d, which was written last, nor any other: it begins with %x", at, version, block[:16])
}

// fill makes the content of a block: version 0 is zeroes. The version comes first, for people who look.
func fill(block []byte, at int, version uint64) {
	if version == 0 {
		clear(block)
		return
	}
	binary.LittleEndian.PutUint64(block, version)
	noise(block[8:], version<<32^uint64(at))
}

// write gives some blocks a new version. Most requests have one block, as a database's do. Some have
// many, and some write zeroes, which QEMU treats in another way than data.
func (d *disk) write() (time.Duration, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, version := 1, d.last+1
	if rand.IntN(8) == 0 {
		n = 1 + rand.IntN(bufBlocks)
	}
	if rand.IntN(16) == 0 {
		version = 0
	}
	d.last++
	// A restored guest draws the same random numbers again. Without the clock, it would repeat the writes of the lost
	// epoch, and thereby hide those that have wrongly reached the replica.
	at := (rand.IntN(diskBlocks) + time.Now().Nanosecond()) % (diskBlocks - n + 1)
	buf := d.buf[:n*blockSize]
	for i := range n {
		fill(buf[i*blockSize:][:blockSize], at+i, version)
		d.versions[at+i] = version
	}
	began := time.Now()
	if version == 0 {
		err := unix.Fallocate(int(d.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(at)*blockSize, int64(len(buf)))
		if !errors.Is(err, unix.EOPNOTSUPP) {
			return time.Since(began), err
		}
	}
	_, err := d.file.WriteAt(buf, int64(at)*blockSize)
	return time.Since(began), err
}

func (d *disk) sync() (time.Duration, error) {
	began := time.Now()
	err := unix.Fdatasync(int(d.file.Fd()))
	return time.Since(began), err
}

// read compares a block with what the memory knows.
func (d *disk) read() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := rand.IntN(diskBlocks)
	return d.each(at, at+1, d.compare)
}

// verify compares all blocks.
func (d *disk) verify() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.each(0, diskBlocks, d.compare)
}

// record writes record n, which is 1 or more. It is on the disk when record returns.
func (d *disk) record(n int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := diskBlocks + n - 1
	if n < 1 || at >= d.size {
		return fmt.Errorf("disk %s has room for records 1 to %d, not for %d", d.name, d.size-diskBlocks, n)
	}
	fill(d.buf[:blockSize], at, uint64(n))
	if _, err := d.file.WriteAt(d.buf[:blockSize], int64(at)*blockSize); err != nil {
		return err
	}
	_, err := d.sync()
	return err
}

var errNoRecord = errors.New("no record")

// records says how many records the disk has, from the first to the first one that is missing. The memory
// is not asked, so it tells the truth about a disk after a boot, too.
func (d *disk) records() (n int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	err = d.each(diskBlocks, d.size, func(at int, block []byte) error {
		if fill(d.want, at, uint64(n+1)); !bytes.Equal(block, d.want) {
			return errNoRecord
		}
		n++
		return nil
	})
	if errors.Is(err, errNoRecord) {
		err = nil
	}
	return n, err
}
