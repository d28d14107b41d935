package diskmirror

import (
	"github.com/hamgr/hamgr/storage/wire"
)

// piece is a range of a disk that is read while the guest writes.
type piece struct {
	disk   int
	offset uint64
	data   []byte
	newer  []wire.DiskWrite // overlapping writes since the read started
}

func (p *piece) overlaps(w wire.DiskWrite) bool {
	return w.Disk == p.disk && w.Offset < p.offset+uint64(len(p.data)) && p.offset < w.Offset+w.Length
}

// copy reads a piece and queues it like a write of the guest. Writes that arrive during the read are ahead of it in the
// queue but may be newer, so they are merged into it. Half of the queue stays free for the guest.
func (q *queue) copy(p *piece, read func(data []byte, offset uint64) error) error {
	q.mu.Lock()
	q.reading = p
	q.mu.Unlock()
	err := read(p.data, p.offset)
	if err == nil {
		err = q.add(2, p.write)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reading = nil
	return err
}

func (p *piece) write() wire.DiskWrite {
	length := uint64(len(p.data))
	for _, w := range p.newer {
		from, to := max(w.Offset, p.offset), min(w.Offset+w.Length, p.offset+length)
		there := p.data[from-p.offset : to-p.offset]
		if clear(there); w.Data != nil {
			copy(there, w.Data[from-w.Offset:])
		}
	}
	w := wire.DiskWrite{Disk: p.disk, Offset: p.offset, Length: length, Data: p.data}
	if wire.IsZero(p.data) { // The backup host stores a hole.
		w.Data = nil
	}
	return w
}
