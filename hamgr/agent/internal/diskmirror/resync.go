package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file sends the data that a backup host lacks: the used blocks, or only those that differ from its older copy.
// Meanwhile, the mirror jobs send the guest's new writes. A hole therefore needs no attention once it has been seen.

const (
	// sumsAtOnce is the number of bytes that one checksum request covers.
	sumsAtOnce = 16 << 20
	// largeRange is the length from which a dirty range is searched for holes.
	largeRange = 16 << 20
	// maxHole is the most that the backup host has to discard in one step, in bytes.
	maxHole = 1 << 30
)

// sendOld sends what the backup host lacks of the data from before the mirror jobs started.
func (m *Mirror) sendOld() error {
	switch a := m.session.Accepted; {
	case a.Since != nil:
		return m.copyDirty(*a.Since)
	case a.Older:
		return m.copyDifferent(a.Unchanged)
	}

	var tops overlayRanges
	if slices.ContainsFunc(m.session.Volumes, func(v image.Disk) bool { return v.Backing != nil }) {
		open := func(conn net.Conn, export, _ string) (*nbd.Client, error) { return nbd.OpenLayered(conn, export) }
		if err := m.read("", open, eachDisk(tops.add)); err != nil {
			return err
		}
	}
	return m.read("", nbd.OpenMapped, func(disks []*reader) error { return m.copyUsed(disks, tops) })
}

// diskRange is a part of one of the session's volumes.
type diskRange struct {
	disk           int
	offset, length uint64
}

// overlayRanges lists what the overlays contain themselves. It is read from an export of its own, because one that also
// reports holes would search the whole shared images for them.
type overlayRanges []diskRange

// add appends the ranges of a disk, if that is an overlay.
func (o *overlayRanges) add(from *reader) error {
	if from.mirror.session.Volumes[from.disk].Backing == nil {
		return nil
	}
	return from.Top(func() { from.stall.Reset(stallTimeout) }, func(offset, length uint64) error {
		*o = append(*o, diskRange{from.disk, offset, length})
		return nil
	})
}

// copyUsed fills an empty replica. Of the overlays, it sends only tops. A mirror job could do that too, but some
// versions of QEMU would miss the writes from the start of that job; see package jobscan.
func (m *Mirror) copyUsed(disks []*reader, tops overlayRanges) error {
	var done, total uint64
	for _, r := range tops {
		total += r.length
	}
	var whole []*reader
	for _, from := range disks {
		from.sent = func(length uint64) {
			done += length
			m.session.Progress(done, max(done, total))
		}
		if m.session.Volumes[from.disk].Backing == nil {
			whole = append(whole, from)
		}
	}
	for _, from := range whole {
		if err := from.used(func(_, length uint64) error { total += length; return nil }); err != nil {
			return err
		}
	}

	for _, from := range whole {
		if err := from.used(from.send); err != nil {
			return err
		}
	}
	return sendRanges(disks, tops) // This includes their zeroes, which hide data of the shared images.
}

func sendRanges(disks []*reader, ranges []diskRange) error {
	for _, r := range ranges {
		if err := disks[r.disk].sendSparse(r.offset, r.length); err != nil {
			return err
		}
	}
	return nil
}

// copyDirty sends the blocks that were written since a moment. A guest that discards its free space makes all of that
// dirty, so large ranges are searched for holes. That needs a second export, as it would slow down reading the bitmap.
func (m *Mirror) copyDirty(since wire.Moment) error {
	var large []diskRange
	err := m.read(since.Bitmap(), nbd.Open, eachDisk(func(from *reader) error {
		if image.IsFirmwareTarget(m.session.Volumes[from.disk].Target) {
			return from.send(0, from.size) // The firmware writes before TrackWrites can create a bitmap.
		}
		return from.Dirty(func(offset, length uint64) error {
			if length < largeRange {
				return from.send(offset, length)
			}
			large = append(large, diskRange{from.disk, offset, length})
			return nil
		})
	}))
	if err != nil || len(large) == 0 {
		return err
	}
	return m.read("", nbd.OpenMapped, func(disks []*reader) error { return sendRanges(disks, large) })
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
	return m.read(bitmap, nbd.OpenMapped, eachDisk(func(from *reader) error {
		defer func() { done += from.size }()
		return m.compare(from, unchanged != nil, func(at uint64) { s.Progress(done+at, total) })
	}))
}

// compare is copyDifferent for one disk. It skips the ranges that are empty on both hosts.
func (m *Mirror) compare(from *reader, onlyDirty bool, progress func(at uint64)) (err error) {
	sender := m.session.Sender
	var asked []wire.Sums // the backup host compares while the next checksums are computed
	defer func() {
		for range asked { // the session may continue with a full copy, which does not expect these answers
			_, unanswered := sender.Differ(m.ctx)
			err = errors.Join(err, unanswered)
		}
	}()
	settle := func(keep int) (err error) {
		for ; len(asked) > keep && err == nil; asked = asked[1:] {
			err = m.sendDifferent(asked[0], from)
		}
		return err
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

func (m *Mirror) sendDifferent(q wire.Sums, from *reader) error {
	differ, err := m.session.Sender.Differ(m.ctx)
	if err == nil && len(differ) != len(q.Sums) {
		err = errors.New("the backup host compared a different range")
	}
	for i := 0; i < len(differ) && err == nil; i++ {
		first := i
		for i < len(differ) && differ[i] {
			i++
		}
		if start := q.Offset + uint64(first)*wire.SumBlock; i > first {
			err = from.send(start, min(uint64(i-first)*wire.SumBlock, from.size-start))
		}
	}
	return err
}

// reader reads an exported disk for a Mirror. The session ends if it is not used for stallTimeout.
type reader struct {
	export
	stall  *time.Timer
	mirror *Mirror
	disk   int
	size   uint64
	sent   func(length uint64) // follows the progress of send; may be nil
}

// nextData is a sparse.Source.
func (r *reader) nextData(offset uint64) (start, end uint64, err error) {
	r.stall.Reset(stallTimeout)
	return r.NextData(offset, offset+nbd.SearchAhead)
}

// used yields the ranges that may contain data, extended to whole blocks.
func (r *reader) used(yield func(offset, length uint64) error) error {
	for at := uint64(0); at < r.size; {
		start, end, err := r.nextData(at)
		if err != nil || start >= r.size {
			return err
		}
		if start == end {
			at = end
			continue
		}
		at = min(blockStart(end+wire.SumBlock-1), r.size)
		if err := yield(blockStart(start), at-blockStart(start)); err != nil {
			return err
		}
	}
	return nil
}

// send sends a range to the backup host.
func (r *reader) send(offset, length uint64) error {
	m := r.mirror
	for end := offset + length; offset < end; offset += nbd.MaxWrite {
		n := min(end-offset, nbd.MaxWrite)
		if err := m.queue.copy(&piece{disk: r.disk, offset: offset, data: make([]byte, n)}, r.Read); err != nil {
			return err
		}
		if r.sent != nil {
			r.sent(n)
		}
		if err := m.budget.total.Wait(m.ctx, int(n)); err != nil {
			return err
		}
	}
	return nil
}

// sendSparse is like send, but does not read holes.
func (r *reader) sendSparse(offset, length uint64) error {
	for end := offset + length; offset < end; {
		r.stall.Reset(stallTimeout)
		n, err := r.mirror.queue.copyHole(&piece{disk: r.disk, offset: offset, hole: min(end-offset, maxHole)}, r)
		if err == nil && n == 0 {
			n = min(end-offset, largeRange)
			err = r.send(offset, n)
		} else if r.sent != nil {
			r.sent(n)
		}
		if err != nil {
			return err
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

// errExportStays means that the disks were read, so another way to read them would not help.
var errExportStays = errors.New("QEMU did not stop exporting the disks")

// openExport is a function such as nbd.Open.
type openExport func(conn net.Conn, export, bitmap string) (*nbd.Client, error)

// read makes QEMU export the disks together with a dirty bitmap, and passes them to use.
func (m *Mirror) read(bitmap string, open openExport, use func([]*reader) error) (err error) {
	complete := false
	defer func() {
		if err != nil && complete {
			err = fmt.Errorf("%w: %w", errExportStays, err)
		}
	}()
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
				return err
			}
			disks = append(disks, &reader{export: client, stall: stall, mirror: m, disk: i, size: s.Volumes[i].Size})
		}
		err := use(disks)
		complete = err == nil
		return err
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
