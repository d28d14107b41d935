package diskmirror

import (
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

// piece is a range of a disk that is read while the guest writes.
type piece struct {
	disk   int
	offset uint64
	data   []byte
	hole   uint64           // the length of a piece without data
	newer  []wire.DiskWrite // overlapping writes since the read started
}

func (p *piece) overlaps(w wire.DiskWrite) bool {
	return w.Disk == p.disk && w.Offset < p.offset+uint64(len(p.data))+p.hole && p.offset < w.Offset+w.Length
}

// track makes the queue collect the writes that overlap a piece, until stop is called.
func (q *queue) track(p *piece) (stop func()) {
	q.update(func() { q.reading = p })
	return func() { q.update(func() { q.reading = nil }) }
}

// copy reads a piece and queues it like a write of the guest. Writes that arrive during the read are ahead of it in the
// queue but may be newer, so they are merged into it.
func (q *queue) copy(p *piece, read func(data []byte, offset uint64) error) error {
	defer q.track(p)()
	if err := read(p.data, p.offset); err != nil {
		return err
	}
	for len(p.data) > 0 {
		if err := q.add(p.disk, true, p.take); err != nil {
			return err
		}
	}
	return nil
}

// take removes the first part of the piece, which is either all zeroes or has data in every block. The backup host
// stores zeroes as a hole.
func (p *piece) take() wire.DiskWrite {
	length := uint64(len(p.data))
	for _, w := range p.newer {
		from, to := max(w.Offset, p.offset), min(w.Offset+w.Length, p.offset+length)
		there := p.data[from-p.offset : to-p.offset]
		clear(there)
		if w.Data != nil {
			copy(there, w.Data[from-w.Offset:])
		}
	}
	w := wire.SplitZeroes(wire.DiskWrite{Disk: p.disk, Offset: p.offset, Length: length, Data: p.data})[0]
	if w.Length < length { // The queue may reuse the whole capacity.
		w.Data = slices.Clip(w.Data)
	}
	p.offset, p.data, p.newer = p.offset+w.Length, p.data[w.Length:], nil
	return w
}

// copyHole queues zeroes for the hole at the start of a piece, up to the first block that the guest writes to
// meanwhile. It returns their length, which may be 0.
func (q *queue) copyHole(p *piece, from export) (length uint64, err error) {
	defer q.track(p)()
	end, _, err := from.NextData(p.offset, p.offset+p.hole)
	if err != nil || end < p.offset+wire.SumBlock {
		return 0, err
	}
	err = q.add(p.disk, true, func() wire.DiskWrite {
		end = min(end, p.offset+p.hole)
		for _, w := range p.newer {
			end = min(end, max(w.Offset, p.offset))
		}
		length = blockStart(end - p.offset)
		return wire.DiskWrite{Disk: p.disk, Offset: p.offset, Length: length}
	})
	return length, err
}

// blockStart rounds an offset down to a block.
func blockStart(offset uint64) uint64 { return offset - offset%wire.SumBlock }
