package storage

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// Allocation returns one byte for each of n blocks, starting at first: 0 if the block is certainly empty, otherwise
// 1. It reads no data unless the disk is an overlay, for which under is the backing image.
func (s *Snapshot) Allocation(disk int, first, n uint64, under io.ReaderAt) ([]byte, error) {
	if disk < 0 || disk >= len(s.live) {
		return nil, fmt.Errorf("storage: there is no disk %d", disk)
	}
	if total := divideUp(s.of.disks[disk].Size, Block); first > total || n > total-first {
		return nil, fmt.Errorf("storage: disk %d has only %d blocks", disk, total)
	}
	allocated := make([]byte, n)
	var buf [Block]byte
	for i := range n {
		empty, err := s.isEmpty(&buf, disk, first+i, under)
		if err != nil {
			return nil, err
		}
		if !empty {
			allocated[i] = 1
		}
	}
	return allocated, nil
}

func (s *Snapshot) isEmpty(buf *[Block]byte, disk int, block uint64, under io.ReaderAt) (bool, error) {
	live := s.live[disk]
	if live.overlay != nil {
		data, err := s.Read(buf, disk, block, under)
		return wire.IsZero(data), err
	}
	at := live.place(block * Block)
	next, err := live.Seek(at, unix.SEEK_DATA)
	hole := errors.Is(err, unix.ENXIO) || err == nil && next >= at+Block
	// A block is saved before it changes. If it is still not saved, the hole existed when the snapshot was taken.
	_, saved, err := s.lookUp(disk, block)
	return hole && !saved, err
}
