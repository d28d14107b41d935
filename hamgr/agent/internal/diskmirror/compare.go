package diskmirror

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// sumsAtOnce is the number of bytes that one checksum request covers.
const sumsAtOnce = 16 << 20

// copyDifferent sends the blocks that differ from the backup host's older disks. If those are an exact image of the
// moment unchanged, only the blocks that were written since then are read here.
func (m *Mirror) copyDifferent(unchanged *wire.Moment) error {
	s, bitmap := m.session, ""
	if unchanged != nil {
		bitmap = unchanged.Bitmap()
	}
	var done, total uint64
	for _, volume := range s.Volumes {
		total += volume.Size
	}
	return m.read(bitmap, nbd.OpenMapped, eachDisk(func(from *reader) error {
		defer func() { done += from.size }()
		return m.compare(from, unchanged != nil, func(at uint64) { s.Progress(done+at, total) })
	}))
}

// compare is copyDifferent for one disk. It skips the ranges that are empty on both hosts.
func (m *Mirror) compare(from *reader, onlyDirty bool, progress func(at uint64)) (err error) {
	sender := m.session.Sender
	var asked []wire.Sums // the backup host compares while the next checksums are computed

	settle := func(keep int) error {
		for len(asked) > keep {
			q := asked[0]
			asked = asked[1:]
			if err := m.sendDifferent(q, from); err != nil {
				return err
			}
		}
		return nil
	}
	nextData := sparse.Any(from.nextData, func(at uint64) (start, end uint64, err error) {
		if err := settle(0); err != nil {
			return 0, 0, err
		}
		return sender.NextLeftover(m.ctx, from.disk, at)
	})

	for at := uint64(0); at < from.size; at += sumsAtOnce {
		if at, err = nextData(at); err != nil {
			return err
		}
		if at >= from.size {
			break
		}
		at = blockStart(at)
		q := wire.Sums{Disk: from.disk, Offset: at}
		if q.Sums, err = from.sums(at, min(sumsAtOnce, from.size-at), onlyDirty); err != nil {
			return err
		}
		if err := sender.Sums(m.ctx, q); err != nil {
			return err
		}
		asked = append(asked, q)
		if err := settle(1); err != nil {
			return err
		}
		progress(at)
	}
	return settle(0)
}

// sums returns the checksums of a range. It does not read blocks that QEMU knows to be empty, and with onlyDirty it
// does not read unchanged blocks either.
func (r *reader) sums(offset, length uint64, onlyDirty bool) ([]wire.Sum, error) {
	r.stall.Reset(stallTimeout)
	blocks, err := r.Blocks(offset, length, wire.SumBlock)
	if err != nil {
		return nil, err
	}

	mustRead := func(b nbd.Block) bool { return b.HasData && (b.Dirty || !onlyDirty) }
	sums := make([]wire.Sum, 0, len(blocks))
	var buf []byte
	for len(sums) < len(blocks) {
		rest := blocks[len(sums):]
		n := 0
		for n < min(len(rest), nbd.MaxWrite/wire.SumBlock) && mustRead(rest[n]) {
			n++
		}

		switch {
		case !rest[0].HasData:
			sums = append(sums, wire.Sum{})
		case n == 0:
			sums = append(sums, wire.Unchanged)
		default:
			start := uint64(len(sums)) * wire.SumBlock
			size := int(min(uint64(n)*wire.SumBlock, length-start))
			buf = slices.Grow(buf[:0], size)[:size]
			if err := r.Read(buf, offset+start); err != nil {
				return nil, err
			}
			for block := range slices.Chunk(buf, wire.SumBlock) {
				sums = append(sums, wire.SumOf(block))
			}
		}
	}
	return sums, nil
}

// sendDifferent waits for the answer to a checksum request, and sends the blocks that the backup host lacks.
func (m *Mirror) sendDifferent(q wire.Sums, from *reader) error {
	differ, err := m.session.Sender.Differ(m.ctx)
	if err != nil {
		return fmt.Errorf("wait for the backup host to compare checksums: %w", err)
	}
	if len(differ) != len(q.Sums) {
		return errors.New("the backup host compared a different range")
	}

	for i := 0; i < len(differ); i++ {
		first := i
		for i < len(differ) && differ[i] {
			i++
		}
		if i == first {
			continue
		}
		start := q.Offset + uint64(first)*wire.SumBlock
		if err := from.send(start, min(uint64(i-first)*wire.SumBlock, from.size-start)); err != nil {
			return err
		}
	}
	return nil
}
