package qcow2

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"
)

// QEMU trusts an image's reference counts when it looks for a free cluster. If one is too low, the next write may land
// on data that is in use. This file compares the counts with the tables.

// ErrCorrupt means that writing to an image could destroy its data.
var ErrCorrupt = errors.New("its metadata is corrupt")

const (
	markedCorrupt = 1 << 1 // an incompatible feature
	knownFeatures = 1<<5 - 1

	cryptoExtension  = 0x0537be77
	bitmapsExtension = 0x23852875

	// maxCheckedTable exceeds QEMU's limits for the size of each kind of table, in bytes.
	maxCheckedTable = 64 << 20
	// checkReads is how many tables are read at a time.
	checkReads = 16
)

// IsDirty reports whether a qcow2 image has stale reference counts, because they are lazy and the image is open for writing,
// or was not closed. It returns false for other formats, and for an image that is marked as corrupt, which QEMU refuses to
// repair. Check reports that one.
func IsDirty(image io.ReaderAt) (bool, error) {
	if marked, err := hasFeature(image, markedCorrupt); marked || err != nil {
		return false, err
	}
	return hasFeature(image, dirtyFeature)
}

// Check returns ErrCorrupt if qemu-img check would report errors in a closed image whose file has the given size. Leaked
// clusters only waste space, and are accepted. So is an image with a version or a feature that this package does not know.
func Check(ctx context.Context, image io.ReaderAt, size int64) error {
	c := checker{ctx: ctx, image: image, size: uint64(size), counts: map[uint64]*countBlock{}}
	h, err := c.read(0, headerSize)
	if err != nil {
		return err
	}
	if string(h[:len(magic)]) != magic {
		return corrupt("it has no qcow2 header")
	}

	c.bits, c.order = be.Uint32(h[20:]), refcountOrder
	extensions, hasBitmaps := uint64(oldHeaderSize), false
	if be.Uint32(h[4:]) >= version {
		c.features, c.order = be.Uint64(h[72:]), be.Uint32(h[96:])
		extensions, hasBitmaps = uint64(be.Uint32(h[100:])), be.Uint64(h[88:])&1 != 0
	}
	switch {
	case be.Uint32(h[4:]) > version || c.features&^knownFeatures != 0:
		return nil
	case c.features&markedCorrupt != 0:
		return corrupt("QEMU has marked it as corrupt")
	case be.Uint32(h[4:]) < 2 || c.bits < 9 || c.bits > 21 || c.order > 6:
		return corrupt("its header is invalid")
	}

	if err := c.loadCounts(be.Uint64(h[48:]), uint64(be.Uint32(h[56:]))<<c.bits); err != nil {
		return err
	}
	if err := c.claim(0, 1); err != nil {
		return err
	}
	if err := c.checkExtensions(extensions, hasBitmaps); err != nil {
		return err
	}
	if err := c.checkL1(be.Uint64(h[40:]), be.Uint32(h[36:]), true); err != nil {
		return err
	}
	return c.checkSnapshots(be.Uint64(h[64:]), be.Uint32(h[60:]))
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// checker subtracts each reference that it finds from the stored count of its cluster.
type checker struct {
	ctx         context.Context
	image       io.ReaderAt
	size        uint64 // of the file
	bits, order uint32 // the logarithms of a cluster's bytes and of a count's bits
	features    uint64

	mu     sync.Mutex             // held while several tables are processed
	counts map[uint64]*countBlock // by their index in the refcount table
}

// countBlock has the reference counts of consecutive clusters, as the image stores them.
type countBlock struct{ stored, unclaimed []byte }

// read returns zeroes beyond the end of the file, as QEMU does.
func (c *checker) read(offset, length uint64) ([]byte, error) {
	if err := c.ctx.Err(); err != nil {
		return nil, err
	}
	if length > maxCheckedTable || c.isOutside(offset, length) {
		return nil, corrupt("a table of %d bytes at %#x does not fit", length, offset)
	}
	b := make([]byte, length)
	if _, err := c.image.ReadAt(b, int64(offset)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b, nil
}

// isOutside allows for the last cluster, which a file may contain only in part.
func (c *checker) isOutside(offset, length uint64) bool {
	limit := c.size + max(uint64(1)<<c.bits, headerSize) - 1
	return offset > limit || length > limit-offset
}

func (c *checker) isAligned(offset uint64) bool { return offset&(1<<c.bits-1) == 0 }

// claimTable claims a table that begins a cluster, and returns its content.
func (c *checker) claimTable(offset, length uint64) ([]byte, error) {
	if !c.isAligned(offset) {
		return nil, corrupt("the table at %#x is not aligned", offset)
	}
	if err := c.claim(offset, length); err != nil {
		return nil, err
	}
	return c.read(offset, length)
}

// eachCluster reads the clusters at the offsets that are not zero. It calls use for one at a time.
func (c *checker) eachCluster(offsets []uint64, use func(index int, cluster []byte) error) error {
	reads, failed := errgroup.WithContext(c.ctx)
	reads.SetLimit(checkReads)
	for i, offset := range offsets {
		if offset == 0 || failed.Err() != nil {
			continue
		}
		reads.Go(func() error {
			if !c.isAligned(offset) {
				return corrupt("the table at %#x is not aligned", offset)
			}
			cluster, err := c.read(offset, 1<<c.bits)
			if err != nil {
				return err
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			return use(i, cluster)
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	return c.ctx.Err()
}

// entriesOf decodes a table, and keeps the bits of the mask.
func entriesOf(table []byte, mask uint64) []uint64 {
	entries := make([]uint64, len(table)/8)
	for i := range entries {
		entries[i] = be.Uint64(table[8*i:]) & mask
	}
	return entries
}

// loadCounts reads the refcount table and its blocks, and claims both.
func (c *checker) loadCounts(offset, length uint64) error {
	table, err := c.read(offset, length)
	if err != nil {
		return err
	}
	blocks := entriesOf(table, 1<<64-1)
	err = c.eachCluster(blocks, func(i int, block []byte) error {
		if uint64(len(c.counts))<<c.bits > c.size {
			return corrupt("its refcount table lists more blocks than it has")
		}
		c.counts[uint64(i)] = &countBlock{block, append([]byte(nil), block...)}
		return nil
	})
	for _, block := range blocks {
		if err == nil && block != 0 {
			err = c.claim(block, 1<<c.bits)
		}
	}
	if err == nil {
		_, err = c.claimTable(offset, length)
	}
	return err
}

// countAt returns the block with the count of the cluster at an offset, or nil, and the count's index in it.
func (c *checker) countAt(offset uint64) (*countBlock, uint64) {
	cluster, perBlock := offset>>c.bits, c.bits+3-c.order
	return c.counts[cluster>>perBlock], cluster & (1<<perBlock - 1)
}

// count decodes one of a block's counts. Those that are narrower than a byte begin at its least significant bit.
func (c *checker) count(block []byte, index uint64) (n uint64) {
	first, width := index<<c.order, uint64(1)<<c.order
	if width < 8 {
		return uint64(block[first/8]>>(first%8)) & (1<<width - 1)
	}
	for _, b := range block[first/8:][:width/8] {
		n = n<<8 | uint64(b)
	}
	return n
}

// decrement lowers a count that is not zero.
func (c *checker) decrement(block []byte, index uint64) {
	first, width := index<<c.order, uint64(1)<<c.order
	if width < 8 {
		block[first/8] -= 1 << (first % 8)
		return
	}
	for i := (first+width)/8 - 1; ; i-- {
		if block[i]--; block[i] != 0xff {
			return
		}
	}
}

// claim accounts for one reference to each cluster in a range of the file.
func (c *checker) claim(offset, length uint64) error {
	if length == 0 {
		return nil
	}
	if c.isOutside(offset, length) {
		return corrupt("it refers to %#x, beyond its end", offset)
	}
	for at := offset >> c.bits << c.bits; at < offset+length; at += 1 << c.bits {
		block, i := c.countAt(at)
		if block == nil || c.count(block.unclaimed, i) == 0 {
			return corrupt("the cluster at %#x has more references than its count", at)
		}
		c.decrement(block.unclaimed, i)
	}
	return nil
}

// claimCluster claims the cluster of an L1 or L2 entry. In the active tables, the flag copied tells QEMU that it may
// overwrite the cluster, because no snapshot shares it.
func (c *checker) claimCluster(entry uint64, active bool) error {
	offset := entry & offsetMask
	if !c.isAligned(offset) {
		return corrupt("the cluster at %#x is not aligned", offset)
	}
	if err := c.claim(offset, 1<<c.bits); err != nil {
		return err
	}
	if block, i := c.countAt(offset); active && (c.count(block.stored, i) == 1) != (entry&copied != 0) {
		return corrupt("the flags of the cluster at %#x contradict its count", offset)
	}
	return nil
}

// checkL1 claims the tables and the data of the disk, or of a snapshot.
func (c *checker) checkL1(offset uint64, entries uint32, active bool) error {
	table, err := c.claimTable(offset, 8*uint64(entries))
	if err != nil {
		return err
	}
	for _, entry := range entriesOf(table, 1<<64-1) {
		if entry&^(offsetMask|copied) != 0 {
			return corrupt("the L1 entry %#x has reserved bits", entry)
		}
		if entry&offsetMask == 0 {
			continue
		}
		if err := c.claimCluster(entry, active); err != nil {
			return err
		}
	}

	return c.eachCluster(entriesOf(table, offsetMask), func(_ int, l2 []byte) (err error) {
		for len(l2) > 0 && err == nil {
			entry, subclusters := be.Uint64(l2), uint64(0)
			if l2 = l2[8:]; c.features&ExtendedL2 != 0 {
				subclusters, l2 = be.Uint64(l2), l2[8:]
			}
			err = c.checkL2Entry(entry, subclusters, active)
		}
		return err
	})
}

func (c *checker) checkL2Entry(entry, subclusters uint64, active bool) error {
	allocated, zeroes := uint32(subclusters), uint32(subclusters>>32)
	switch {
	case entry&compressed != 0:
		if entry&copied != 0 || subclusters != 0 || c.features&externalData != 0 {
			return corrupt("the L2 entry %#x is invalid", entry)
		}
		const sector = 512
		split := 70 - c.bits // The bits above the offset count its further sectors.
		offset, sectors := entry&(1<<split-1), (entry&^compressed)>>split+1
		return c.claim(offset, sectors*sector-offset%sector)
	case entry&^(offsetMask|copied|readsAsZero) != 0, allocated&zeroes != 0:
		return corrupt("the L2 entry %#x is invalid", entry)
	case c.features&externalData != 0:
		return nil
	case entry&offsetMask != 0:
		return c.claimCluster(entry, active)
	case allocated != 0:
		return corrupt("an L2 entry has subclusters, but no cluster")
	}
	return nil
}

// checkSnapshots claims the snapshots, and their table of records of different lengths.
func (c *checker) checkSnapshots(table uint64, snapshots uint32) error {
	if snapshots > maxSnapshots {
		return corrupt("it lists %d snapshots", snapshots)
	}
	end := table
	for range snapshots {
		start := divideUp(end, 8) * 8
		s, err := c.read(start, snapshotFixedPart)
		if err != nil {
			return err
		}
		if err := c.checkL1(be.Uint64(s), be.Uint32(s[8:]), false); err != nil {
			return err
		}
		end = start + snapshotLength(s)
	}
	return c.claim(table, end-table)
}

// checkExtensions claims what the header's extensions refer to. The bitmaps are void unless the header confirms them.
func (c *checker) checkExtensions(offset uint64, hasBitmaps bool) error {
	b, err := c.read(0, 1<<c.bits)
	for err == nil && offset+8 <= uint64(len(b)) && be.Uint32(b[offset:]) != 0 {
		kind, length, data := be.Uint32(b[offset:]), uint64(be.Uint32(b[offset+4:])), b[offset+8:]
		switch {
		case length > uint64(len(data)): // In version 2, the name of the backing file may follow the header directly.
			return nil
		case kind == cryptoExtension && length >= 16:
			err = c.claim(be.Uint64(data), be.Uint64(data[8:]))
		case kind == bitmapsExtension && length >= 24 && hasBitmaps:
			err = c.checkBitmaps(be.Uint64(data[16:]), be.Uint64(data[8:]))
		}
		offset += 8 + divideUp(length, 8)*8
	}
	return err
}

// checkBitmaps claims the directory of the persistent dirty bitmaps, their tables and their data.
func (c *checker) checkBitmaps(offset, length uint64) error {
	const fixedPart = 24
	directory, err := c.claimTable(offset, length)
	for err == nil && len(directory) >= fixedPart {
		var table []byte
		table, err = c.claimTable(be.Uint64(directory), 8*uint64(be.Uint32(directory[8:])))
		for _, data := range entriesOf(table, offsetMask) {
			if err == nil && data != 0 {
				err = c.claimCluster(data, false)
			}
		}
		size := divideUp(fixedPart+uint64(be.Uint16(directory[18:]))+uint64(be.Uint32(directory[20:])), 8) * 8
		directory = directory[min(size, uint64(len(directory))):]
	}
	return err
}
