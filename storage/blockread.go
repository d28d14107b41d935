package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
)

// sectors has a bit for each sector of a block. It is set if an overlay holds the sector, and clear if the sector comes
// from the backing image.
type sectors [Block / cluster]uint32

var blockPool = sync.Pool{New: func() any { return new([Block]byte) }}

// fillIn reads the sectors that an overlay lacks from its backing image.
func fillIn(data []byte, has sectors, under io.ReaderAt, at int64) error {
	buf := blockPool.Get().(*[Block]byte)
	defer blockPool.Put(buf)
	n, err := under.ReadAt(buf[:len(data)], at)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the backing image at offset %d: %w", at, err)
	}
	clear(buf[n:])
	for i := 0; i*sector < len(data); i++ {
		if has[i/32]>>(i%32)&1 == 0 {
			copy(data[i*sector:], buf[i*sector:][:sector])
		}
	}
	return nil
}

// readBlock reads a block of a disk's file with readAt. For an overlay, it also returns which sectors the overlay
// holds.
func readBlock(readAt func([]byte, int64) error, disk wire.Disk, block uint64, data []byte) (has sectors, err error) {
	if disk.Backing == nil {
		return has, readAt(data, int64(block*Block))
	}
	l, entries := layoutOf(disk.Size), make([]byte, divideUp(uint64(len(data)), cluster)*tableEntry)
	if err := readAt(entries, int64(l.l2*cluster+block*uint64(len(has))*tableEntry)); err != nil {
		return has, err
	}
	for i := range len(entries) / tableEntry {
		has[i] = uint32(be.Uint64(entries[i*tableEntry+8:]))
	}
	return has, readAt(data, int64(l.data*cluster+block*Block))
}

// readSparse is like ReadAt, but skips holes, because reading them would fill the page cache with zeroes.
func readSparse(f *os.File, data []byte, at int64) error {
	if sparse.InFile(f, uint64(at), Block, 0) > 0 {
		clear(data)
		return nil
	}
	n, err := f.ReadAt(data, at)
	if errors.Is(err, io.EOF) {
		clear(data[n:])
		return nil
	}
	return err
}

// checkRange returns an error unless a disk exists and contains n blocks from first on.
func (d *Disks) checkRange(disk int, first, n uint64) error {
	if disk < 0 || disk >= len(d.disks) {
		return fmt.Errorf("the replica has no disk %d", disk)
	}
	if total := divideUp(d.disks[disk].Size, Block); first > total || n > total-first {
		return fmt.Errorf("%d blocks from block %d are beyond the end of disk %s", n, first, d.disks[disk].Target)
	}
	return nil
}
