package diskmirror

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// A backup host that has an older copy of the disks receives only the blocks that differ. Meanwhile, the mirror jobs
// send the guest's new writes.

// resyncMethod returns the function that sends those blocks, or nil if the backup host needs the whole disks.
func (m *Mirror) resyncMethod() func() error {
	switch a := m.session.Accepted; {
	case a.Since != nil:
		return func() error { return m.copyDirty(*a.Since) }
	case a.Older:
		return func() error { return m.copyDifferent(a.Unchanged) }
	}
	return nil
}

// copyDirty sends the blocks that were written since a moment.
func (m *Mirror) copyDirty(since wire.Moment) error {
	return m.read(since.Bitmap(), nbd.Open, func(disk int, from *reader, send sendRange) error {
		if v := m.session.Volumes[disk]; image.IsFirmwareTarget(v.Target) {
			return send(0, v.Size) // The firmware writes before TrackWrites can create a bitmap.
		}
		return from.Dirty(send)
	})
}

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
	return m.read(bitmap, nbd.OpenMapped, func(disk int, from *reader, send sendRange) error {
		size, asked := s.Volumes[disk].Size, []wire.Sums{}
		var err error
		for at := uint64(0); err == nil && (at < size || len(asked) > 0); {
			if at == size || len(asked) == 2 { // the backup host compares while the next checksums are computed
				err = m.sendDifferent(asked[0], size, send)
				asked = asked[1:]
				s.Progress(done+at, total)
				continue
			}
			q := wire.Sums{Disk: disk, Offset: at}
			length := min(sumsAtOnce, size-at)
			at += length
			if q.Sums, err = from.sums(q.Offset, length, unchanged != nil); err == nil {
				err = s.Sender.Sums(m.ctx, q)
			}
			if err == nil {
				asked = append(asked, q)
			}
		}
		for range asked { // the session may continue with a full copy, which does not expect these answers
			_, unanswered := s.Sender.Differ(m.ctx)
			err = errors.Join(err, unanswered)
		}
		done += size
		return err
	})
}

// sumsAtOnce is the number of bytes that one checksum request covers.
const sumsAtOnce = 16 << 20

type (
	// openExport is nbd.Open or nbd.OpenMapped.
	openExport func(conn net.Conn, export, bitmap string) (*nbd.Client, error)
	// copyDisk calls send for each range of a disk that the backup host lacks.
	copyDisk func(disk int, from *reader, send sendRange) error
	// sendRange sends a range of a disk to the backup host.
	sendRange func(offset, length uint64) error
)

// sums returns the checksums of a range. It does not read blocks that QEMU knows to be empty, and with onlyDirty it does
// not read unchanged blocks either.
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

func (m *Mirror) sendDifferent(q wire.Sums, size uint64, send sendRange) error {
	differ, err := m.session.Sender.Differ(m.ctx)
	if err == nil && len(differ) != len(q.Sums) {
		err = errors.New("the backup host compared a different range")
	}
	for i := 0; i < len(differ) && err == nil; i++ {
		from := i
		for i < len(differ) && differ[i] {
			i++
		}
		if start := q.Offset + uint64(from)*wire.SumBlock; i > from {
			err = send(start, min(uint64(i-from)*wire.SumBlock, size-start))
		}
	}
	return err
}

// reader reads an exported disk. The session ends if it is not used for stallTimeout.
type reader struct {
	export
	stall *time.Timer
}

func (r *reader) Read(b []byte, offset uint64) error {
	r.stall.Reset(stallTimeout)
	return r.export.Read(b, offset)
}

var errCopyStall = errors.New("the disk sync has stalled; " +
	"check that the backup host is reachable and that its disk is fast enough")

// read makes QEMU export the disks together with a dirty bitmap, and calls each for one disk after another.
func (m *Mirror) read(bitmap string, open openExport, each copyDisk) error {
	m.exporting.Lock()
	defer m.exporting.Unlock()
	s := m.session
	stall := time.AfterFunc(stallTimeout, func() { s.Abort(errCopyStall) })
	defer stall.Stop()
	return mirror.ReadChanges(m.ctx, m.monitor(), m.mirrored(), bitmap, func(conns []net.Conn) error {
		defer context.AfterFunc(m.ctx, func() {
			for _, conn := range conns {
				conn.Close()
			}
		})()
		var disks []*reader
		for i, conn := range conns { // QEMU closes a connection whose handshake does not start within 10 s.
			client, err := open(conn, s.Volumes[i].Target, mirror.Changes)
			if err != nil {
				return err
			}
			disks = append(disks, &reader{client, stall})
		}
		for i, from := range disks {
			err := each(i, from, func(offset, length uint64) error {
				for length > 0 {
					n := min(length, nbd.MaxWrite)
					p := &piece{disk: i, offset: offset, data: make([]byte, n)}
					if err := m.queue.copy(p, from.Read); err != nil {
						return err
					}
					offset, length = offset+n, length-n
					if err := m.budget.total.Wait(m.ctx, int(n)); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// export is the part of *nbd.Client that a resync uses.
type export interface {
	Read(b []byte, offset uint64) error
	Blocks(offset, length, size uint64) ([]nbd.Block, error)
	Dirty(each func(offset, length uint64) error) error
}
