package storage

import (
	"fmt"
	"maps"
	mathbits "math/bits"
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// trackedBlock is the unit in which a Follower tracks writes.
	trackedBlock = 4096
	// trackedPage is the number of blocks in one allocation of its bitmap, which then takes 4 KiB.
	trackedPage = 1 << 15

	// maxBitmaps limits the bitmaps of a replica. Each takes up to 2 MiB for each TiB of its disks.
	maxBitmaps = 4
)

// changes is a sparse bitmap of the blocks of a disk, indexed by page.
type changes map[uint64]bits

func (c changes) add(offset, length uint64) {
	c.set(offset/trackedBlock, divideUp(offset+length, trackedBlock))
}

// set marks the blocks from block up to end.
func (c changes) set(block, end uint64) {
	for block < end {
		page, n := block/trackedPage, min(end-block, 64-block%64)
		if c[page] == nil {
			c[page] = make(bits, trackedPage/64)
		}
		c[page][block%trackedPage/64] |= (1<<n - 1) << (block % 64)
		block += n
	}
}

func (c changes) has(block uint64) bool {
	page := c[block/trackedPage]
	return page != nil && page.isSet(block%trackedPage)
}

// extents returns the changed ranges in order, with adjacent ones merged.
func (c changes) extents(yield func(extent) bool) {
	var run extent
	for _, page := range slices.Sorted(maps.Keys(c)) {
		for i, word := range c[page] {
			for ; word != 0; word &= word - 1 {
				at := (page*trackedPage + uint64(i*64+mathbits.TrailingZeros64(word))) * trackedBlock
				if at != run.offset+run.length {
					if run.length > 0 && !yield(run) {
						return
					}
					run = extent{offset: at}
				}
				run.length += trackedBlock
			}
		}
	}

	if run.length > 0 {
		yield(run)
	}
}

// bitmap records the writes since a snapshot, so that an incremental backup need not read the other blocks.
//
// It exists only in the memory of one Disks. Once those can have a snapshot, nothing but apply changes their content:
// growth, a resync, a rollback and the merge of an overlay all close them, and a repair arrives as ordinary writes.
type bitmap struct {
	name    string
	written []changes // for each disk, in units of Block
	used    bool      // a backup has read it, so its directory probably names a newer one
}

// bitmaps are those of one replica, oldest first. They are guarded by Disks.mu.
type bitmaps []*bitmap

// note marks a write in all bitmaps.
func (all bitmaps) note(w wire.DiskWrite) {
	for _, b := range all {
		b.written[w.Disk].set(w.Offset/Block, divideUp(w.Offset+w.Length, Block))
	}
}

// with returns a copy of the list with a new bitmap. At the limit, it prefers to drop one that has been used, so that
// frequent backups into one directory do not displace the bitmap of another.
func (all bitmaps) with(name string, disks int) bitmaps {
	all = slices.Clone(all)
	if len(all) == maxBitmaps {
		i := max(0, slices.IndexFunc(all, func(b *bitmap) bool { return b.used }))
		all = slices.Delete(all, i, i+1)
	}
	b := &bitmap{name: name}
	for range disks {
		b.written = append(b.written, changes{})
	}
	return append(all, b)
}

// EarlierBitmaps returns the names that Written accepts.
func (s *Snapshot) EarlierBitmaps() (names []string) {
	for _, b := range s.earlier {
		names = append(names, b.name)
	}
	return names
}

// Written reports for each of n blocks, starting at first, whether it may differ from the earlier snapshot whose Bitmap
// is since. If that is empty, all blocks may. It reads no data.
func (s *Snapshot) Written(since string, disk int, first, n uint64) ([]bool, error) {
	if err := s.of.checkRange(disk, first, n); err != nil {
		return nil, err
	}
	if since == "" {
		return slices.Repeat([]bool{true}, int(n)), nil
	}
	i := slices.Index(s.EarlierBitmaps(), since)
	if i < 0 {
		return nil, fmt.Errorf("the replica has no bitmap %.40q", since)
	}

	b, written := s.earlier[i], make([]bool, n)
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	b.used = true
	for i := range n {
		written[i] = b.written[disk].has(first + i)
	}
	return written, nil
}
