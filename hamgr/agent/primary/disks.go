package primary

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
	"golang.org/x/sys/unix"
)

const (
	// mirrorEvery is how often QEMU is asked how far the first copy of the disks is.
	mirrorEvery = 50 * time.Millisecond
	// mirrorStall bounds the time for which that copy gets no further.
	mirrorStall = time.Minute
	// mirrorTimeout bounds the start and the end of the mirrors.
	mirrorTimeout = 10 * time.Second
)

var errMirror = errors.New("QEMU does not mirror a disk any more, see its log")

// disks is the part of a checkpoint that the guest has written to its disks. QEMU mirrors each disk to an
// NBD server in this process. A write is done when it is in the queue, which sends it to the backup.
type disks struct {
	job     *Job
	conns   []*net.UnixConn // one for each disk
	servers sync.WaitGroup  // of conns
	queue   *diskQueue      // of the session; empty for a guest without a disk of its own
	work    sync.WaitGroup  // the goroutines of queue and marks
	marks   marks
	cache   *writeback // nil: the guest is never stopped
	tpm     tpm
}

// Ready copies the disks, or what the backup lacks of them. From its return on the backup gets each write.
func (d *disks) Ready(o core.Protection) error {
	s := &d.job.stream
	d.queue = newDiskQueue(s.ctx, s.end)
	if len(s.disks) == 0 {
		return nil
	}
	if err := s.takesBeside(); err != nil {
		return err
	}
	client := d.client()
	if err := d.stopMirrors(s.ctx, client); err != nil { // of an earlier session
		return s.why(err)
	}
	d.work.Go(func() { d.queue.run(s.sender.Disk) })
	if d.cache = nil; o.Mode != core.ModeRestart {
		d.cache = newWriteback(len(s.disks))
		go d.cache.run(s.ctx, s.disks, startWriteback)
	}
	rest := d.lacking(s.accepted)
	err := d.copy(client, rest)
	if err != nil && rest != nil && s.ctx.Err() == nil {
		d.job.log.Warn("the backup gets the whole disks again, not only what it lacks", "err", err)
		if err = d.stopMirrors(s.ctx, client); err == nil {
			d.hangUp()
			// What the backup had is lost with the first of what comes: no later session may go on with it.
			err = mirror.Unmark(s.ctx, client, func(string) bool { return false })
		}
		if err == nil {
			err = d.copy(client, nil)
		}
	}
	if err == nil {
		d.tpm.begin(s.disks)
		err = d.tpm.send(d.queue.put)
	}
	if err != nil {
		return s.why(err)
	}
	copied := d.queue.open().bytes
	d.job.stats.note(func(now *Stats) { now.DiskCopied = uint64(copied) })
	d.job.log.Info("the backup has the disks", "sent", copied, "all", rest == nil)
	d.marks.begin(s.ctx)
	return nil
}

// lacking sends a backup what it lacks that has the disks of a former time; nil: it lacks everything.
func (d *disks) lacking(a wire.Accepted) func(*qmp.Client) error {
	switch {
	case a.Since != nil:
		return func(c *qmp.Client) error {
			return d.read(c, nameOf(*a.Since), func(_ int, from *reader, send func(offset, length uint64) error) error { return from.Dirty(send) })
		}
	case a.Older && d.mostlyFull():
		return d.copyDifferent
	}
	return nil
}

// mostlyFull says that to compare the disks takes less than to copy what they have: all of a disk is compared.
func (d *disks) mostlyFull() bool {
	var size, allocated uint64
	for _, disk := range d.job.stream.disks {
		size, allocated = size+disk.Size, allocated+disk.Allocated
	}
	return allocated > size/10
}

// copy has QEMU mirror the disks, and returns when the backup was sent all that it lacks of them: by rest, or
// everything.
func (d *disks) copy(c *qmp.Client, rest func(*qmp.Client) error) error {
	for i, disk := range d.mirrored() {
		disk.Rest = rest != nil
		if err := d.start(c, i, disk); err != nil {
			return err
		}
	}
	err := d.awaitCopy(c)
	if err == nil && rest != nil {
		err = rest(c)
	}
	return err
}

// mirrored are the disks, but for the state of a TPM, which QEMU does not have.
func (d *disks) mirrored() (list []mirror.Disk) {
	for _, disk := range d.job.stream.disks {
		if disk.Target == domain.TPMState {
			continue
		}
		list = append(list, mirror.Disk{Name: disk.Target, Node: disk.Node, Speed: d.job.node.SyncBandwidth, Top: disk.Backing != nil})
	}
	return list
}

func (d *disks) client() *qmp.Client {
	return d.job.node.Libvirt.Monitor(d.job.domain)
}

func (d *disks) start(c *qmp.Client, i int, disk mirror.Disk) error {
	ctx, cancel := context.WithTimeout(d.job.stream.ctx, mirrorTimeout)
	defer cancel()
	return mirror.Start(ctx, c, disk, func(conn *net.UnixConn) {
		d.conns = append(d.conns, conn)
		d.servers.Go(func() {
			if err := nbd.Serve(conn, d.job.stream.disks[i].Size, target{d.queue, d.cache, i}); err != nil {
				d.job.log.Info("a disk is not mirrored any more", "disk", disk.Name, "cause", err)
			}
			conn.Close()
		})
	})
}

// target is one disk at the NBD server's end.
type target struct {
	queue *diskQueue
	cache *writeback
	disk  int
}

// Write leaves out what is zero of the first copy. QEMU sends all of a block device, however little of it is in use. What the guest itself
// writes later is taken as it is: to look at it takes time, and so do holes in the copy.
func (t target) Write(offset uint64, data []byte) error {
	all := []wire.DiskWrite{{Disk: t.disk, Offset: offset, Length: uint64(len(data)), Data: data}}
	if t.queue.open().epoch == 1 {
		all = withoutZeroes(all[0])
	}
	for _, w := range all {
		if err := t.queue.put(w); err != nil {
			return err
		}
	}
	t.cache.put(t.disk)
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

func (t target) Zero(offset, length uint64) error {
	return t.queue.put(wire.DiskWrite{Disk: t.disk, Offset: offset, Length: length})
}

// awaitCopy returns when the backup was sent all that the disks have.
func (d *disks) awaitCopy(c *qmp.Client) error {
	ctx := d.job.stream.ctx
	var last mirror.Progress
	for moved := time.Now(); ; {
		p, err := mirror.Query(ctx, c)
		switch {
		case err != nil:
			return err
		case p.Jobs < len(d.conns):
			return errMirror
		case p.Synced:
			return nil
		case p.Done > last.Done:
			last, moved = p, time.Now()
		case time.Since(moved) > mirrorStall:
			return fmt.Errorf("the first copy of the disks gets no further than %d of %d MiB; is the backup in reach, and its disk quick enough?", p.Done>>20, p.Total>>20)
		}
		d.job.stats.sync(p.Done, p.Total+d.job.stream.copied)
		if err := node.Sleep(ctx, mirrorEvery); err != nil {
			return err
		}
	}
}

// Stopping has no write wait for the network: QEMU stops the guest when all are done.
func (d *disks) Stopping(*protocol.Epoch) { d.queue.hurry() }

// Stopped ends the epoch of what the guest has written. A mirror that has failed ends the session without
// a commit: QEMU lets the guest's writes succeed when only their mirror has failed. Those of a guest that was shut down to move end with it.
func (d *disks) Stopped(e *protocol.Epoch) error {
	writes, err := d.endEpoch()
	if mutant.Is(mutant.IgnoreFailedMirror) {
		err = nil
	}
	for _, conn := range d.conns {
		if alive := nbd.Alive(conn); err == nil && alive != nil && !mutant.Is(mutant.IgnoreFailedMirror) && !d.job.machine.left() {
			err = fmt.Errorf("%w: %v", errMirror, alive)
		}
	}
	d.job.stream.checkpoint.DiskWrites = writes
	return err
}

// endEpoch ends the epoch of what the guest has written, and what its TPM has kept is a part of it.
func (d *disks) endEpoch() (writes uint64, err error) {
	if err := d.tpm.send(d.queue.put); err != nil {
		return 0, err
	}
	return d.queue.endEpoch()
}

// Resumed has the guest wait for its writes again when it writes faster than the network takes them.
func (d *disks) Resumed(*protocol.Epoch) { d.queue.relax() }

// Committed has nothing to do for the disks: the backup has applied what was written with the rest of the
// checkpoint.
func (d *disks) Committed(e *protocol.Epoch) error {
	if len(d.conns) > 0 && d.job.stream.kept.Epoch == e.Number { // else there was nothing to commit
		d.marks.committed(d, e.Number)
	}
	return nil
}

// Over ends the mirrors. The guest writes on.
func (d *disks) Over(gone bool) {
	if d.queue == nil {
		return
	}
	d.queue.fail(errOver)
	if d.marks.stop != nil {
		d.marks.stop()
	}
	d.hangUp()
	d.work.Wait()
	d.queue = nil
	d.tpm.end()
	if gone || len(d.job.stream.disks) == 0 {
		return
	}
	if err := d.stopMirrors(context.WithoutCancel(d.job.stream.ctx), d.client()); err != nil {
		d.job.log.Warn("QEMU was not told to end its mirrors; they end with the next write", "err", err)
	}
}

// hangUp returns when no mirror puts anything any more, also not what is late.
func (d *disks) hangUp() {
	for _, conn := range d.conns {
		conn.Close()
	}
	d.servers.Wait()
	d.conns = nil
}

var errOver = errors.New("the session is over")

func (d *disks) stopMirrors(ctx context.Context, c *qmp.Client) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	return mirror.Stop(ctx, c)
}

// Remove ends what QEMU notes for a later session. Mirrors end with the process that had them.
func (d *disks) Remove() {
	if d.job.Order() != nil { // it is the process that is new, and not the end of the protection
		return
	}
	if err := Unmark(context.WithoutCancel(d.job.ctx), d.job.node.Libvirt, d.job.domain); err != nil {
		d.job.log.Info("QEMU goes on to note where the guest writes, if it still runs; that does no harm", "err", err)
	}
}

// writebackEvery is the least time between two looks whether a disk was written to.
const writebackEvery = 5 * time.Millisecond

// writeback has the kernel write out the cache of a guest's images while the guest runs. QEMU flushes its disks each time that it stops a guest
// (bdrv_flush_all), and the guest waits for what the cache still has then. nil does nothing.
type writeback struct {
	wrote []atomic.Bool // by disk
	any   chan struct{} // gets one entry when a disk was written to
}

func newWriteback(disks int) *writeback {
	return &writeback{wrote: make([]atomic.Bool, disks), any: make(chan struct{}, 1)}
}

// put is told of each write to a disk, once it is done.
func (w *writeback) put(disk int) {
	if w != nil && !w.wrote[disk].Swap(true) {
		tell(w.any)
	}
}

// run returns when ctx is over. Nobody may wait for that: a disk that hangs holds it, and the guest is to be taken over then.
func (w *writeback) run(ctx context.Context, disks []domain.Disk, start func(*os.File)) {
	files := make([]*os.File, len(disks))
	for i, d := range disks {
		if filepath.IsAbs(d.Image.Path) {
			files[i], _ = os.Open(d.Image.Path) // else the guest waits longer
		}
	}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-w.any:
			for i, f := range files {
				if w.wrote[i].Swap(false) && f != nil {
					start(f)
				}
			}
			_ = node.Sleep(ctx, writebackEvery)
		}
	}
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}

// startWriteback does not wait until all is written. Without a cache (cache='none') it finds nothing to do. An error means that QEMU has more to flush.
func startWriteback(f *os.File) {
	_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}
