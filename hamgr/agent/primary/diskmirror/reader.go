package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/internal/buffers"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// largeRange is the length from which a dirty range is searched for holes, and the most that usedWithin lists.
	largeRange = 16 << 20
	// maxHole is the most that the backup host has to discard in one step, in bytes.
	maxHole = 1 << 30
	// maxFound limits the memory for the ranges that a reader remembers.
	maxFound = 1 << 16
)

// reader reads an exported disk for a Mirror. The session ends if it is not used for stallTimeout.
type reader struct {
	export
	stall  *time.Timer
	mirror *Mirror
	disk   int
	size   uint64
	sent   func(length uint64) // follows the progress of send; may be nil
	found  []diskRange         // see used
}

// nextData is a sparse.Source.
func (r *reader) nextData(offset uint64) (start, end uint64, err error) {
	r.stall.Reset(stallTimeout)
	return r.NextData(offset, offset+nbd.SearchAhead)
}

// used yields the ranges that may contain data, extended to whole blocks. A second call does not ask QEMU about the first
// maxFound of them again.
func (r *reader) used(yield func(offset, length uint64) error) error {
	at := uint64(0)
	for _, known := range r.found {
		if err := yield(known.offset, known.length); err != nil {
			return err
		}
		at = known.offset + known.length
	}
	found := func(offset, length uint64) error {
		if len(r.found) < maxFound {
			r.found = append(r.found, diskRange{r.disk, offset, length})
		}
		return yield(offset, length)
	}
	for at < r.size {
		start, end, err := r.nextData(at)
		if err != nil || start >= r.size {
			return err
		}
		if start == end {
			at = end
			continue
		}
		at = min(blockStart(end+wire.SumBlock-1), r.size)
		if err := found(blockStart(start), at-blockStart(start)); err != nil {
			return err
		}

		// A search takes two round trips for each range, so one request lists the ranges that follow closely.
		length := min(r.size-at, largeRange)
		if err := r.usedWithin(at, length, found); err != nil {
			return err
		}
		at += length
	}
	return nil
}

// usedWithin is used for a short part of the disk, which starts at a block.
func (r *reader) usedWithin(offset, length uint64, yield func(offset, length uint64) error) error {
	blocks, err := r.Blocks(offset, length, wire.SumBlock)
	count := uint64(len(blocks))
	for i, n := range runs(count, count, func(i uint64) bool { return blocks[i].HasData }) {
		if from := i * wire.SumBlock; err == nil {
			err = yield(offset+from, min(n*wire.SumBlock, length-from))
		}
	}
	return err
}

// send starts sending a range to the backup host. Mirror.reads completes that.
func (r *reader) send(offset, length uint64) error {
	for end := offset + length; offset < end; offset += inflight.RequestSize {
		if err := r.sendPiece(offset, min(end-offset, inflight.RequestSize)); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) sendPiece(offset, length uint64) error {
	m := r.mirror
	p := &piece{disk: r.disk, offset: offset, data: buffers.Get(int(length))}
	var stop func()
	return m.startRead(func() error {
		stop = m.queue.track(p)
		return r.Read(p.data, offset)
	}, func() error {
		r.stall.Reset(stallTimeout)
		err := m.queue.addPiece(p)
		if stop(); err != nil {
			return err
		}
		if r.sent != nil {
			r.sent(length)
		}
		return m.budget.total.Wait(m.ctx, int(length))
	})
}

// startRead is inflight.Pipeline.Go for the reads of a sync, which yield to the guests.
func (m *Mirror) startRead(read, complete func() error) error {
	if err := m.yielder.Yield(m.ctx, m.reads.Wait); err != nil {
		return err
	}
	return m.reads.Go(read, complete)
}

// guestRequests returns an inflight.Counter for the reads and writes of a guest.
func guestRequests(ctx context.Context, monitor func() *qmp.Client) inflight.Counter {
	return func() (requests uint64) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		var devices []struct {
			Stats struct {
				Reads  uint64 `json:"rd_operations"`
				Writes uint64 `json:"wr_operations"`
			}
		}
		_ = monitor().Execute(ctx, "query-blockstats", nil, &devices) // Without an answer, only its writes count.
		for _, d := range devices {
			requests += d.Stats.Reads + d.Stats.Writes
		}
		return requests
	}
}

// sendSparse is like send, but does not read holes.
func (r *reader) sendSparse(offset, length uint64) error {
	for end := offset + length; offset < end; {
		r.stall.Reset(stallTimeout)
		n, err := r.mirror.queue.copyHole(&piece{disk: r.disk, offset: offset, hole: min(end-offset, maxHole)}, r)
		if err != nil {
			return err
		}

		if n == 0 { // There is no hole here.
			n = min(end-offset, largeRange)
			if err := r.send(offset, n); err != nil {
				return err
			}
		} else if r.sent != nil {
			r.sent(n)
		}
		offset += n
	}
	return nil
}

func (r *reader) Read(b []byte, offset uint64) error {
	r.stall.Reset(stallTimeout)
	return r.mirror.checkRead(r.disk, r.export.Read(b, offset))
}

var errCopyStall = errors.New("the disk sync has stalled; " +
	"check that the backup host is reachable and that its disk is fast enough")

// openExport is a function such as nbd.Open.
type openExport func(conn net.Conn, export, bitmap string) (*nbd.Client, error)

// read makes QEMU export the disks together with a dirty bitmap, and passes them to use.
func (m *Mirror) read(bitmap string, open openExport, use func([]*reader) error) error {
	m.exporting.Lock()
	defer m.exporting.Unlock()

	s := m.session
	stall := time.AfterFunc(stallTimeout, func() { s.Abort(errCopyStall) })
	defer stall.Stop()
	return mirror.ReadChanges(m.ctx, m.monitor(), m.mirrored(), bitmap, func(conns []net.Conn) error {
		var disks []*reader
		for i, conn := range conns { // QEMU closes a connection whose handshake does not start within 10 s.
			defer context.AfterFunc(m.ctx, func() { conn.Close() })()
			client, err := open(conn, s.Volumes[i].Target, mirror.Changes)
			if err != nil {
				return fmt.Errorf("open the export of disk %s: %w", s.Volumes[i].Target, err)
			}
			client.GrowHeap()
			disks = append(disks, &reader{export: client, stall: stall, mirror: m, disk: i, size: s.Volumes[i].Size})
		}
		defer m.reads.Close()
		if err := use(disks); err != nil {
			return err
		}
		return m.reads.Wait()
	})
}

// eachDisk returns a function that calls use for one disk after another.
func eachDisk(use func(*reader) error) func([]*reader) error {
	return func(disks []*reader) error {
		for _, from := range disks {
			from.stall.Reset(stallTimeout)
			if err := use(from); err != nil {
				return err
			}
		}
		return nil
	}
}

// export is the part of *nbd.Client that a resync uses.
type export interface {
	Read(b []byte, offset uint64) error
	Blocks(offset, length, size uint64) ([]nbd.Block, error)
	NextData(offset, limit uint64) (start, end uint64, err error)
	Dirty(each func(offset, length uint64) error) error
	Top(progress func(), each func(offset, length uint64) error) error
}
