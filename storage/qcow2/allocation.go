package qcow2

import (
	"errors"
	"fmt"
	"io"
	"math/bits"
)

// This file tells which parts of its disk an image stores, for any version and cluster size. It reads no data.

// Allocation reads the tables of an image. It may be used while QEMU writes to the image, and is then approximate.
type Allocation struct {
	Size        uint64 // of the disk, in bytes
	ClusterSize uint64

	from      io.ReaderAt
	l1        []byte
	entrySize uint64 // in a level 2 table
	table     []byte // the level 2 table that was read last
	tableAt   uint64
}

// Stored is a part of a disk that an image does not inherit from its backing file.
type Stored struct {
	Offset, Length uint64
	Zero           bool // the tables say that it reads as zeroes
}

// ReadAllocation reads the header and the level 1 table of an image.
func ReadAllocation(from io.ReaderAt) (*Allocation, error) {
	h := make([]byte, headerSize)
	if _, err := from.ReadAt(h, 0); err != nil {
		return nil, fmt.Errorf("qcow2: read the header: %w", err)
	}
	var features uint64
	if be.Uint32(h[4:]) >= version {
		features = be.Uint64(h[72:])
	}
	const minBits, maxBits = 9, 21
	shift, entries := be.Uint32(h[20:]), be.Uint32(h[36:])
	if string(h[:len(magic)]) != magic || shift < minBits || shift > maxBits || entries > maxTable/8 {
		return nil, errors.New("qcow2: the header is not valid")
	}
	if features&externalData != 0 {
		return nil, errors.New("qcow2: the image has an external data file")
	}

	a := &Allocation{
		Size: be.Uint64(h[sizeOffset:]), ClusterSize: 1 << shift,
		from: from, l1: make([]byte, 8*entries), entrySize: 8, table: make([]byte, 1<<shift),
	}
	if features&ExtendedL2 != 0 {
		a.entrySize = 16
	}
	if _, err := from.ReadAt(a.l1, int64(be.Uint64(h[40:])&offsetMask)); err != nil {
		return nil, fmt.Errorf("qcow2: read the level 1 table: %w", err)
	}
	return a, nil
}

// tableSpan is the part of the disk that one level 2 table maps, in bytes.
func (a *Allocation) tableSpan() uint64 { return a.ClusterSize / a.entrySize * a.ClusterSize }

// tableOffset returns where a level 2 table is in the file, or 0 if there is none.
func (a *Allocation) tableOffset(index uint64) uint64 {
	if index >= uint64(len(a.l1)/8) {
		return 0
	}
	return be.Uint64(a.l1[8*index:]) & offsetMask
}

func (a *Allocation) readTable(at uint64) error {
	if at == a.tableAt {
		return nil
	}
	a.tableAt = 0
	if _, err := a.from.ReadAt(a.table, int64(at)); err != nil {
		return fmt.Errorf("qcow2: read the level 2 table at offset %d: %w", at, err)
	}
	a.tableAt = at
	return nil
}

// Walk calls yield for what the image stores, in ascending order and at most one cluster at a time. It does not read
// the tables that lie in a hole of the file, according to isHole.
func (a *Allocation) Walk(isHole func(offset, length uint64) bool, yield func(Stored) error) error {
	for index := range uint64(len(a.l1) / 8) {
		at := a.tableOffset(index)
		if at == 0 || isHole(at, a.ClusterSize) {
			continue
		}
		if err := a.readTable(at); err != nil {
			return err
		}
		for i := range a.ClusterSize / a.entrySize {
			if s := a.stored(index*a.tableSpan()+i*a.ClusterSize, a.table[i*a.entrySize:]); s.Length > 0 {
				if err := yield(s); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// stored interprets the entry of the cluster at offset. Of its subclusters, it covers the first to the last one in use.
func (a *Allocation) stored(offset uint64, entry []byte) Stored {
	e := Entry(be.Uint64(entry))
	if a.entrySize == 8 || e&compressed != 0 {
		if e.Inherited() {
			return Stored{}
		}
		return Stored{offset, a.ClusterSize, !e.HasData()}
	}
	zeroes, data := be.Uint32(entry[8:]), be.Uint32(entry[12:])
	if zeroes|data == 0 {
		return Stored{}
	}
	first, end, size := uint64(bits.TrailingZeros32(zeroes|data)), uint64(bits.Len32(zeroes|data)), a.ClusterSize/32
	return Stored{offset + first*size, (end - first) * size, data == 0}
}

// Place returns where in the file QEMU would overwrite the cluster that contains offset. It returns 0 if a write would
// take a new cluster, because the present one is missing, compressed, or shared with an internal snapshot.
func (a *Allocation) Place(offset uint64) (uint64, error) {
	at := a.tableOffset(offset / a.tableSpan())
	if at == 0 {
		return 0, nil
	}
	if err := a.readTable(at); err != nil {
		return 0, err
	}
	e := be.Uint64(a.table[offset%a.tableSpan()/a.ClusterSize*a.entrySize:])
	if e&copied == 0 || e&compressed != 0 {
		return 0, nil
	}
	return e & offsetMask, nil
}
