package diskmirror

import (
	"github.com/hamgr/hamgr/storage/wire"
)

// target receives the writes to one disk from the NBD server.
type target struct {
	queue *queue
	cache *writeback
	disk  int
	limit writeLimit
}

// Write queues a write. During the initial sync it omits zeroes, because QEMU sends all of a block device, however
// little of it is in use. Later writes are not scanned, to keep them fast.
func (t *target) Write(offset uint64, data []byte) error {
	all := []wire.DiskWrite{{Disk: t.disk, Offset: offset, Length: uint64(len(data)), Data: data}}
	if t.queue.open().epoch == 1 {
		all = withoutZeroes(all[0])
	}
	for _, w := range all {
		if err := t.limit.put(t.queue, w); err != nil {
			return err
		}
	}
	t.cache.put(t.disk)
	return nil
}

func (t *target) Zero(offset, length uint64) error {
	return t.limit.put(t.queue, wire.DiskWrite{Disk: t.disk, Offset: offset, Length: length})
}

// lenientTarget acknowledges the writes that its target refuses, because a mirror job that fails can crash QEMU (see
// mirror.StopServed). It fails the queue instead, so that no later epoch is committed.
type lenientTarget struct{ target *target }

func (l lenientTarget) Write(offset uint64, data []byte) error {
	return l.absorb(l.target.Write(offset, data))
}

func (l lenientTarget) Zero(offset, length uint64) error {
	return l.absorb(l.target.Zero(offset, length))
}

func (l lenientTarget) absorb(err error) error {
	if err != nil {
		l.target.queue.fail(err)
	}
	return nil
}

// withoutZeroes divides a write into parts with data and parts without.
func withoutZeroes(w wire.DiskWrite) (parts []wire.DiskWrite) {
	for at := uint64(0); at < w.Length; {
		end := min(at+wire.SumBlock, w.Length)
		zero := wire.IsZero(w.Data[at:end])
		for end < w.Length && wire.IsZero(w.Data[end:min(end+wire.SumBlock, w.Length)]) == zero {
			end = min(end+wire.SumBlock, w.Length)
		}
		part := wire.DiskWrite{Disk: w.Disk, Offset: w.Offset + at, Length: end - at}
		if !zero {
			part.Data = w.Data[at:end]
		}
		parts, at = append(parts, part), end
	}
	return parts
}
