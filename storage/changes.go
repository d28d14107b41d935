package storage

import (
	"maps"
	mathbits "math/bits"
	"slices"
)

const (
	// trackedBlock is the unit in which a Follower tracks writes.
	trackedBlock = 4096
	// trackedPage is the number of blocks in one allocation of its bitmap, which then takes 4 KiB.
	trackedPage = 1 << 15
)

// changes is a sparse bitmap of the blocks of a disk, indexed by page.
type changes map[uint64]bits

func (c changes) add(offset, length uint64) {
	for block, end := offset/trackedBlock, divideUp(offset+length, trackedBlock); block < end; {
		page, n := block/trackedPage, min(end-block, 64-block%64)
		if c[page] == nil {
			c[page] = make(bits, trackedPage/64)
		}
		c[page][block%trackedPage/64] |= (1<<n - 1) << (block % 64)
		block += n
	}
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
