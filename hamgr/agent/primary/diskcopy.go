package primary

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// A backup that has disks of the guest from a former time is sent what it lacks, and not all. The mirrors send
// what is written meanwhile.

// copyDifferent sends the blocks that differ from the backup host's older disks. If those are an exact image of the
// moment unchanged, only the blocks that were written since then are read here.
func (d *disks) copyDifferent(c *qmp.Client, unchanged *wire.Moment) error {
	s, mark := d.session, ""
	if unchanged != nil {
		mark = unchanged.Bitmap()
	}
	var done, total uint64
	for _, volume := range s.volumes {
		total += volume.Size
	}
	return d.read(c, mark, nbd.OpenMapped, func(disk int, from *reader, send sendRange) error {
		size, asked := s.volumes[disk].Size, []wire.Sums{}
		var err error
		for at := uint64(0); err == nil && (at < size || len(asked) > 0); {
			if at == size || len(asked) == 2 { // the backup host compares while the next checksums are computed
				err = d.sendDifferent(asked[0], size, send)
				asked = asked[1:]
				d.stats.sync(done+at, total+s.memory)
				continue
			}
			q := wire.Sums{Disk: disk, Offset: at}
			length := min(sumsAtOnce, size-at)
			at += length
			if q.Sums, err = from.sums(q.Offset, length, unchanged != nil); err == nil {
				err = s.sender.Sums(s.ctx, q)
			}
			if err == nil {
				asked = append(asked, q)
			}
		}
		for range asked { // the session may continue with a full copy, which does not expect these answers
			_, unanswered := s.sender.Differ(s.ctx)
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
	r.stall.Reset(mirrorStall)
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

func (d *disks) sendDifferent(q wire.Sums, size uint64, send sendRange) error {
	differ, err := d.session.sender.Differ(d.session.ctx)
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

// reader is a disk that QEMU serves. A copy without a Read for mirrorStall is given up.
type reader struct {
	*nbd.Client
	stall *time.Timer
}

func (r *reader) Read(b []byte, offset uint64) error {
	r.stall.Reset(mirrorStall)
	return r.Client.Read(b, offset)
}

var errCopyStall = errors.New("the disk sync has stalled; check that the backup host is reachable and that its disk is fast enough")

// read has QEMU serve the disks to read, with what was written since a mark. each gets one after another, and send
// for the parts that the backup is to have.
func (d *disks) read(c *qmp.Client, mark string, open openExport, each copyDisk) error {
	d.exporting.Lock()
	defer d.exporting.Unlock()
	s := d.session
	stall := time.AfterFunc(mirrorStall, func() { s.end(errCopyStall) })
	defer stall.Stop()
	return mirror.ReadChanges(s.ctx, c, d.mirrored(), mark, func(conns []net.Conn) error {
		defer context.AfterFunc(s.ctx, func() {
			for _, conn := range conns {
				conn.Close()
			}
		})()
		var disks []*reader
		for i, conn := range conns { // QEMU waits for the beginning of each for 10 s
			client, err := open(conn, s.volumes[i].Target, mirror.Changes)
			if err != nil {
				return err
			}
			disks = append(disks, &reader{client, stall})
		}
		for i, from := range disks {
			err := each(i, from, func(offset, length uint64) error {
				for length > 0 {
					n := min(length, nbd.MaxWrite)
					if err := d.queue.copy(&piece{disk: i, offset: offset, data: make([]byte, n)}, from.Read); err != nil {
						return err
					}
					offset, length = offset+n, length-n
					if err := d.node.SyncBudget.Wait(s.ctx, int(n)); err != nil {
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

// markEvery is how often a new mark begins. A backup that comes back gets what was written in as much time before it
// went away, or twice as much, and since.
const markEvery = 10 * time.Second

// marks has QEMU note where the guest writes: also when there is no backup, and when hamgr is not there.
// The name of a mark is a moment in the life of the disks. It has all that was written since, and more: so what
// the backup has of a later moment differs from the disks only where the mark says so.
//
// One mark would grow for ever, and cannot be cleared at each commit. So a new one begins now and then, and
// an older one ends once the backup has committed the epoch in which the newer one began.
type marks struct {
	session string
	last    uint64    // the epoch in which the last mark began
	due     time.Time // of the next mark
	ctx     context.Context
	stop    context.CancelFunc // leaves the marks to the next session
	busy    atomic.Bool        // QEMU has not answered yet
}

// known begins a session, and says of which moments there are marks.
func (m *marks) known(ctx context.Context, d *disks) (session string, list []wire.Moment) {
	m.session = rand.Text() // and not the generation: that may come again when the managers' state was lost
	names, err := mirror.Marks(ctx, d.client(), d.mirrored())
	if err != nil {
		d.log.Info("could not determine which blocks changed since the last sync", "err", err)
	}
	for _, name := range names {
		if moment, ok := momentOf(name); ok {
			list = append(list, moment)
		}
	}
	return m.session, list
}

func nameOf(m wire.Moment) string { return m.Bitmap() }

func momentOf(name string) (m wire.Moment, ok bool) {
	session, epoch, ok := strings.Cut(name, "-")
	n, err := strconv.ParseUint(epoch, 10, 64)
	return wire.Moment{Session: session, Epoch: n}, ok && err == nil
}

// begin is for a new session.
func (m *marks) begin(ctx context.Context) {
	m.ctx, m.stop = context.WithCancel(ctx)
	m.due, m.last = time.Time{}, 0
}

// committed may have the next mark begin, beside the checkpoints. The first one begins after the first commit: until then the backup
// may still have the disks of an earlier session, whose marks stay.
func (m *marks) committed(d *disks, epoch uint64) {
	if time.Now().Before(m.due) || !m.busy.CompareAndSwap(false, true) {
		return
	}
	m.due = time.Now().Add(markEvery)
	d.work.Go(func() {
		defer m.busy.Store(false)
		if epoch >= m.last {
			m.next(d, d.client())
		}
	})
}

// next ends the marks that nobody needs any more, and begins one. Without marks the next session sends everything.
func (m *marks) next(d *disks, c *qmp.Client) {
	ctx, cancel := context.WithTimeout(m.ctx, mirrorTimeout)
	defer cancel()
	d.queue.hurry() // each transaction of QEMU's waits for all writes
	defer d.queue.relax()
	err := mirror.Unmark(ctx, c, func(name string) bool {
		moment, ok := momentOf(name)
		return mirror.IsExported(name) || ok && moment.Session == m.session && moment.Epoch >= m.last
	})
	var epoch uint64
	if err == nil {
		err = mirror.Mark(ctx, c, d.mirrored(), func() string {
			epoch = d.queue.open().epoch
			return wire.Moment{Session: m.session, Epoch: epoch}.Bitmap()
		})
	}
	if err == nil {
		m.last = epoch
	} else if ctx.Err() == nil {
		d.log.Info("QEMU cannot track the guest's writes; a returning backup host may need a full sync", "err", err)
	}
}

// Unmark has a guest's QEMU note nothing any more.
func Unmark(ctx context.Context, host *virt.Host, name string) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	return mirror.Unmark(ctx, host.Monitor(name), func(string) bool { return false })
}
