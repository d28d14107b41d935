package primary

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// mirrorEvery is how often QEMU is asked how far the first copy of the disks is.
	mirrorEvery = 50 * time.Millisecond
	// mirrorStall bounds the time for which that copy gets no further.
	mirrorStall = time.Minute
	// mirrorTimeout bounds the start and the end of the mirrors.
	mirrorTimeout = 10 * time.Second
)

var errMirror = errors.New("QEMU stopped mirroring a disk; see its log")

// disks is the part of a checkpoint that the guest has written to its disks. QEMU mirrors each disk to an
// NBD server in this process. A write is done when it is in the queue, which sends it to the backup.
type disks struct {
	*guest
	session *session        // the present one, or the last
	conns   []*net.UnixConn // one for each disk
	servers sync.WaitGroup  // of conns
	queue   *diskQueue      // of the session; empty for a guest without a disk of its own
	work    sync.WaitGroup  // the goroutines of queue and marks
	marks   marks
	cache   *writeback // nil: the guest is never stopped
	tpm     tpm
	serving atomic.Pointer[diskQueue] // queue, for other goroutines, while the backup gets each write
	atExit  <-chan []image            // see watchExit
	last    *lastWrites               // of the last session; nil: its QEMU has outlived it

	handover  handoverWatch
	exporting sync.Mutex // held while QEMU exports the disks: it has only one NBD server
}

// Ready copies the disks, or what the backup lacks of them. From its return on the backup gets each write.
func (d *disks) Ready(o core.Protection) error {
	s := d.session
	d.queue, d.last, d.atExit = newDiskQueue(s.ctx, s.end), nil, nil
	d.handover.close()
	if len(s.volumes) == 0 {
		return nil
	}
	if err := s.backupTakesFirmware(); err != nil {
		return err
	}
	if err := d.handover.open(s); err != nil {
		d.log.Info("a planned move will need a full or a checksum resync", "cause", err)
	}
	client := d.client()
	if err := d.stopMirrors(s.ctx, client); err != nil { // of an earlier session
		return s.rootCause(err)
	}
	d.work.Go(func() { d.queue.run(s.sender.Disk) })
	if d.cache = nil; o.Mode != core.ModeRestart {
		d.cache = newWriteback(len(s.volumes))
		go d.cache.run(s.ctx, s.volumes, startWriteback)
	}
	rest := d.lacking(s.accepted)
	err := d.copy(client, rest)
	if err != nil && rest != nil && s.ctx.Err() == nil {
		d.log.Warn("the incremental resync failed; sending the whole disks instead", "err", err)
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
		d.tpm.begin(s.volumes)
		err = d.tpm.send(d.queue.put)
	}
	if err != nil {
		return s.rootCause(err)
	}
	copied := d.queue.open().bytes
	d.stats.note(func(now *apiv1.Stats) { now.DiskCopied = uint64(copied) })
	d.log.Info("the disk sync is complete", "sent", copied, "all", rest == nil)
	d.marks.begin(s.ctx)
	d.atExit = d.watchExit()
	d.queue.session = s
	d.serving.Store(d.queue)
	return nil
}

// lacking sends a backup what it lacks that has the disks of a former time; nil: it lacks everything.
func (d *disks) lacking(a wire.Accepted) func(*qmp.Client) error {
	switch {
	case a.Since != nil:
		return func(c *qmp.Client) error {
			return d.read(c, a.Since.Bitmap(), nbd.Open, func(disk int, from *reader, send sendRange) error {
				if v := d.session.volumes[disk]; domainimage.IsFirmwareTarget(v.Target) { // firmware writes before TrackWrites can begin
					return send(0, v.Size)
				}
				return from.Dirty(send)
			})
		}
	case a.Older:
		return func(c *qmp.Client) error { return d.copyDifferent(c, a.Unchanged) }
	}
	return nil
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
func (d *disks) mirrored() []mirror.Disk { return mirrored(d.session.volumes, d.node.SyncBandwidth) }

func mirrored(volumes []domainimage.Disk, speed uint64) (list []mirror.Disk) {
	for _, disk := range volumes {
		if disk.Target == domainimage.TPMTarget {
			continue
		}
		list = append(list, mirror.Disk{Name: disk.Target, Node: disk.Node, Speed: speed, Top: disk.Backing != nil})
	}
	return list
}

func (d *disks) client() *qmp.Client {
	return d.node.Libvirt.Monitor(d.domain)
}

func (d *disks) start(c *qmp.Client, i int, disk mirror.Disk) error {
	ctx, cancel := context.WithTimeout(d.session.ctx, mirrorTimeout)
	defer cancel()
	return mirror.Start(ctx, c, disk, func(conn *net.UnixConn) {
		d.conns = append(d.conns, conn)
		d.servers.Go(func() {
			if err := nbd.Serve(conn, d.session.volumes[i].Size, target{d.queue, d.cache, i}); err != nil {
				d.log.Info("a disk is no longer mirrored", "disk", disk.Name, "cause", err)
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
	ctx := d.session.ctx
	var last mirror.Progress
	var pacer mirrorPacer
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
			return fmt.Errorf("the initial disk sync has stalled at %d of %d MiB; check that the backup host is reachable and that its disk is fast enough", p.Done>>20, p.Total>>20)
		}
		pacer.update(d, c)
		d.stats.sync(p.Done, p.Total+d.session.memory)
		if err := wait.Sleep(ctx, mirrorEvery); err != nil {
			return err
		}
	}
}

// Stopping lifts the limit of the queue, because QEMU pauses the guest only when all of its writes are complete.
func (d *disks) Stopping(*protocol.Epoch) {
	d.handover.paused = nil
	d.queue.hurry()
}

// Stopped ends the epoch of what the guest has written. A mirror that has failed ends the session without
// a commit: QEMU lets the guest's writes succeed when only their mirror has failed. The mirrors of a guest that was shut down to move end with it.
func (d *disks) Stopped(e *protocol.Epoch) error {
	var err error
	if e.DiskWrites, err = d.endEpoch(); mutant.Is(mutant.IgnoreFailedMirror) {
		return nil
	}
	for _, conn := range d.conns {
		if alive := nbd.Alive(conn); err == nil && alive != nil && !d.left(d.session.qemu) {
			err = fmt.Errorf("%w: %v", errMirror, alive)
		}
	}
	return err
}

// endEpoch ends the epoch of what the guest has written, and what its TPM has kept is a part of it.
func (d *disks) endEpoch() (writes uint64, err error) {
	if err := d.tpm.send(d.queue.put); err != nil {
		return 0, err
	}
	return d.queue.endEpoch()
}

// Resumed restores that limit, which slows a guest that writes faster than the network takes it.
func (d *disks) Resumed(*protocol.Epoch) { d.queue.relax() }

// Committed may begin a new dirty bitmap. The backup has applied the writes with the rest of the checkpoint.
func (d *disks) Committed(e *protocol.Epoch) error {
	if len(d.conns) > 0 && e.Answer.Epoch == e.Number { // else there was nothing to commit
		d.queue.committed(e.Number)
		d.marks.committed(d, e.Number)
		if e.Order.Moving {
			d.handover.pause()
		}
	}
	return nil
}

// Over ends the mirrors. The guest writes on.
func (d *disks) Over(gone bool) {
	if d.queue == nil {
		return
	}
	d.serving.Store(nil)
	exited := d.exits()
	d.queue.fail(errOver)
	if d.marks.stop != nil {
		d.marks.stop()
	}
	d.hangUp()
	d.work.Wait()
	if exited {
		d.keepLastWrites()
	}
	if _, writes, ok := d.queue.uncommitted(); !ok || len(writes) > 0 || d.handover.paused == nil {
		d.handover.close()
	}
	d.queue = nil
	d.tpm.end()
	if gone || len(d.session.volumes) == 0 {
		return
	}
	if err := d.stopMirrors(context.WithoutCancel(d.session.ctx), d.client()); err != nil {
		d.log.Warn("could not stop QEMU's mirror jobs; they will end at the next write", "err", err)
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.session.ctx), mirrorTimeout)
	defer cancel()
	if err := domainimage.CloseDetached(ctx, d.node.Libvirt, d.session.info, d.session.volumes); err != nil {
		d.log.Warn("could not check whether QEMU keeps a detached disk open", "err", err)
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

var errOver = errors.New("the session has ended")

func (d *disks) stopMirrors(ctx context.Context, c *qmp.Client) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	return mirror.Stop(ctx, c)
}

// Remove ends what QEMU notes for a later session. Mirrors end with the process that had them.
func (d *disks) Remove() {
	if d.Order() != nil { // it is the process that is new, and not the end of the protection
		return
	}
	if err := Unmark(context.WithoutCancel(d.lifetime), d.node.Libvirt, d.domain); err != nil {
		d.log.Info("could not remove QEMU's dirty bitmaps; this is harmless", "err", err)
	}
}
