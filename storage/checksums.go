package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/hamgr/hamgr/storage/wire"
)

// A checksum resync builds a new copy from an older one on the same host, and fetches only the blocks that differ from
// the primary. The older copy is only read, so it can be in any state.

// Older is a disk of a former time, to read.
type Older interface {
	io.ReaderAt
	io.Closer
}

type older struct {
	disks   []Older
	broken  []bool
	touched []bits // blocks of the new disks that were written already
}

// TakeFrom has Differ look into these disks, one for each of the guest's, and closes them when that is over.
func (d *Disks) TakeFrom(disks []Older) {
	o := &older{disks: disks, broken: make([]bool, len(disks))}
	for _, disk := range d.disks {
		o.touched = append(o.touched, makeBits(disk.Size/wire.SumBlock))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.older = o
}

func (o *older) close() {
	for _, disk := range o.disks {
		disk.Close()
	}
}

// touch notes a write of the guest's: it is newer than whatever was compared before it.
func (o *older) touch(w wire.DiskWrite) {
	for b := w.Offset / wire.SumBlock; w.Length > 0 && b <= (w.Offset+w.Length-1)/wire.SumBlock; b++ {
		o.touched[w.Disk].set(b)
	}
}

// read returns nothing of a disk that could not be read once: each further try may take long.
func (o *older) read(disk int, buf []byte, at uint64) []byte {
	if o.broken[disk] {
		return nil
	}
	n, err := o.disks[disk].ReadAt(buf, int64(at))
	if err != nil && !errors.Is(err, io.EOF) {
		o.broken[disk], n = true, 0
	}
	return buf[:n]
}

// Differ says which blocks the primary has to send. The others are in the new disk when it returns.
func (d *Disks) Differ(q wire.Sums) ([]bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.older == nil || d.copied || d.ended || q.Disk >= len(d.disks) || q.Offset%wire.SumBlock != 0 {
		return nil, fmt.Errorf("%w: unexpected checksum request", wire.ErrCorrupt)
	}
	differ, buf := make([]bool, len(q.Sums)), make([]byte, wire.SumBlock)
	for i, sum := range q.Sums {
		at := q.Offset + uint64(i)*wire.SumBlock
		if differ[i] = d.older.touched[q.Disk].isSet(at / wire.SumBlock); differ[i] || sum == (wire.Sum{}) {
			continue // the new disk is empty where nothing was written
		}
		block := d.older.read(q.Disk, buf, at)
		if differ[i] = wire.SumOf(block) != sum; differ[i] {
			continue
		}
		if _, err := d.files[q.Disk].WriteAt(block, int64(at)); err != nil {
			return nil, d.failInitialWrite(err)
		}
	}
	return differ, nil
}
