package diskmirror

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

// rotateInterval is how often a new bitmap is started. A backup host that returns receives the writes that it has
// missed, and those of up to two earlier intervals.
const rotateInterval = 10 * time.Second

// bitmaps makes QEMU track where the guest writes. The tracking continues without a backup host, and without hamgr.
//
// A bitmap is named after a wire.Moment, and covers at least all writes since then. A single bitmap would grow forever,
// and cannot be cleared at each commit. So a new one is started regularly, and an old one is removed once the backup
// host has committed the epoch in which its successor started.
type bitmaps struct {
	ctx     context.Context
	stop    context.CancelFunc
	session string
	monitor *qmp.Client
	disks   []mirror.Disk
	queue   *queue
	drains  *drainLocks
	log     *slog.Logger

	due      time.Time   // the time of the next rotation
	busy     atomic.Bool // a rotation is in progress, and owns newest
	rotating sync.WaitGroup
	newest   uint64 // the epoch in which the newest bitmap started
}

func (m *Mirror) newBitmaps() *bitmaps {
	b := &bitmaps{
		session: m.session.ID, monitor: m.monitor(), disks: m.mirrored(), queue: m.queue, drains: &m.drains, log: m.log,
	}
	b.ctx, b.stop = context.WithCancel(m.ctx)
	return b
}

// committed rotates the bitmaps in the background, if that is due. The first rotation follows the first commit, because
// until then the backup host may need the bitmaps of an earlier session.
func (b *bitmaps) committed(epoch uint64) {
	if time.Now().Before(b.due) || !b.busy.CompareAndSwap(false, true) {
		return
	}
	b.due = time.Now().Add(rotateInterval)
	b.rotating.Go(func() {
		defer b.busy.Store(false)
		if epoch >= b.newest {
			b.rotate()
		}
	})
}

// rotate removes the bitmaps that are no longer needed, and starts a new one.
func (b *bitmaps) rotate() {
	b.drains.rotation.Lock()
	defer b.drains.rotation.Unlock()
	ctx, cancel := context.WithTimeout(b.ctx, commandTimeout)
	defer cancel()
	defer b.queue.widen()()
	err := mirror.Unmark(ctx, b.monitor, func(name string) bool {
		moment, ok := momentOf(name)
		return mirror.IsExported(name) || ok && moment.Session == b.session && moment.Epoch >= b.newest
	})
	var epoch uint64
	if err == nil {
		err = mirror.Mark(ctx, b.monitor, b.disks, func() string {
			epoch = b.queue.open().epoch
			return wire.Moment{Session: b.session, Epoch: epoch}.Bitmap()
		})
	}
	if err == nil {
		b.newest = epoch
	} else if ctx.Err() == nil {
		b.log.Info("QEMU cannot track the guest's writes; a returning backup host may need a full sync", "err", err)
	}
}

// cancel stops the rotation, and leaves the bitmaps to the next session. b may be nil.
func (b *bitmaps) cancel() {
	if b != nil {
		b.stop()
	}
}

// wait waits for a rotation in progress. b may be nil.
func (b *bitmaps) wait() {
	if b != nil {
		b.rotating.Wait()
	}
}

// TrackedSince returns the moments since which QEMU knows all writes to the volumes.
func (t *Tracker) TrackedSince(ctx context.Context, volumes []image.Disk) (list []wire.Moment) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	names, err := mirror.Marks(ctx, t.node.Libvirt.Monitor(t.domain), mirrored(volumes, 0))
	if err != nil {
		t.log.Info("could not determine which blocks changed since the last sync", "err", err)
	}
	for _, name := range names {
		if moment, ok := momentOf(name); ok {
			list = append(list, moment)
		}
	}
	return list
}

func momentOf(name string) (m wire.Moment, ok bool) {
	session, epoch, ok := strings.Cut(name, "-")
	n, err := strconv.ParseUint(epoch, 10, 64)
	return wire.Moment{Session: session, Epoch: n}, ok && err == nil
}

// RemoveBitmaps removes all of hamgr's dirty bitmaps from a guest's QEMU, and any mirror jobs that a dead process has left.
func RemoveBitmaps(ctx context.Context, host *virt.Host, name string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if err := mirror.Stop(ctx, host.Monitor(name)); err != nil {
		return err
	}
	return mirror.Unmark(ctx, host.Monitor(name), func(string) bool { return false })
}
