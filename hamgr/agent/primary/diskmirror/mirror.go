package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// commandTimeout limits each group of commands to QEMU, such as starting or stopping the mirror jobs.
const commandTimeout = 10 * time.Second

// ErrStopped means that the replica would miss writes. QEMU lets a guest's write succeed if only its mirror has failed.
var ErrStopped = errors.New("QEMU stopped mirroring a disk; see its log")

var errClosed = errors.New("the session has ended")

// Session describes the replication session that a Mirror belongs to.
type Session struct {
	// ID names the session in dirty bitmaps. It is random, because generations can repeat if the cluster state is lost.
	ID      string
	Policy  core.Protection // at the start of the session
	Info    virt.Info
	QEMU    *detector.Process // nil if the process is unknown
	Volumes []image.Disk      // the writable disks, and in restart mode the NVRAM and the TPM state

	Sender   *wire.Sender
	Accepted wire.Accepted // says which disks the backup host already has

	Abort    func(cause error)        // ends the session
	Progress func(done, total uint64) // receives the progress of Sync, in bytes
}

// Mirror replicates the disks of one session. It also works for a guest without disks. Only Flush, CheckJobs, Load,
// PendingWrites and PendingBytes are safe for concurrent use.
type Mirror struct {
	ctx        context.Context // ends with the session
	session    Session
	libvirt    *virt.Host
	monitor    func() *qmp.Client // returns a client for the guest's QEMU
	log        *slog.Logger
	health     storageHealth
	budget     budgetShare
	synced     *atomic.Pointer[Mirror] // the Tracker's
	hostWrites *atomic.Uint64          // see node.Node.GuestWrites
	exporting  *sync.Mutex             // the Tracker's

	queue   *queue
	sending sync.WaitGroup  // the goroutine that sends the queue
	conns   []*net.UnixConn // QEMU's NBD connection for each disk
	servers sync.WaitGroup  // the goroutines that serve conns
	cache   *writeback      // nil in restart mode, where the guest is never paused
	tpm     tpm
	drains  drainLocks
	reads   inflight.Pipeline // of Sync
	yielder *inflight.Yielder // likewise

	bitmaps *bitmaps           // nil until Sync has copied the disks
	atExit  <-chan []imageStat // see watchExit; nil until then too

	// Tracker.Finish uses these after Close.
	lastWrites *lastWrites // nil unless QEMU exited during the session
	handover   handoverWatch
}

// LiftLimit lets all writes into the queue until RestoreLimit is called. It must precede a checkpoint, because QEMU
// pauses a guest only when all of its writes are complete. It does nothing in restart mode.
func (m *Mirror) LiftLimit() { m.lift(1) }

// RestoreLimit makes a guest that outruns its backup host wait again.
func (m *Mirror) RestoreLimit() { m.lift(-1) }

func (m *Mirror) lift(by int) {
	if m.session.Policy.Mode != core.ModeRestart {
		m.queue.update(func() { m.queue.lifted += by })
	}
}

// Pausing returns the monitor for a migration. QEMU pauses the guest at its end only when all writes are complete, and
// answers no command until then. So the writes in flight need no credit during a slow command.
func (m *Mirror) Pausing(monitor *qmp.Client) *qmp.Client {
	return monitor.Watched(func() func() { return m.queue.widenIfSlowBy(severalQueues) })
}

// Load returns the totals of the session.
func (m *Mirror) Load() Load {
	m.queue.mu.Lock()
	defer m.queue.mu.Unlock()
	return m.queue.load
}

// Epoch returns the number of the open epoch.
func (m *Mirror) Epoch() uint64 { return m.queue.open().epoch }

// PendingWrites returns the number of writes in the open epoch.
func (m *Mirror) PendingWrites() uint64 { return m.queue.open().count }

// PendingBytes returns the size of those writes.
func (m *Mirror) PendingBytes() int { return m.queue.open().data }

// Unsent returns the size of the writes that are still waiting for the link.
func (m *Mirror) Unsent() int {
	m.queue.mu.Lock()
	defer m.queue.mu.Unlock()
	return m.queue.queued
}

// Written signals that the open epoch has received a write.
func (m *Mirror) Written() <-chan struct{} { return m.queue.wrote }

// CommitDue signals that the open epoch should end now, because it is large or Flush waits for it.
func (m *Mirror) CommitDue() <-chan struct{} { return m.queue.full }

// CommitAfter makes CommitDue signal when the open epoch reaches a number of writes. 0 turns that off.
func (m *Mirror) CommitAfter(writes uint64) {
	m.queue.mu.Lock()
	defer m.queue.mu.Unlock()
	m.queue.due = writes
}

// EndEpoch closes the open epoch, and returns the number of its writes. They include every write that the guest has
// seen complete, and the state of its TPM. The caller must check CheckConnections before it commits them.
func (m *Mirror) EndEpoch() (writes uint64, err error) {
	m.handover.paused = nil // The guest has run since any earlier attempt to move it.
	if err := m.tpm.send(m.queue.putNow); err != nil {
		return 0, err
	}
	writes, err = m.queue.endEpoch()
	m.bitmaps.epochEnded(writes)
	return writes, err
}

// CheckConnections returns ErrStopped if QEMU has closed the connection of a disk. It does not wait for QEMU.
func (m *Mirror) CheckConnections() error {
	for _, conn := range m.conns {
		if err := nbd.Alive(conn); err != nil {
			return fmt.Errorf("%w: %w", ErrStopped, err)
		}
	}
	return nil
}

// CheckJobs asks QEMU, and returns ErrStopped if a mirror job is missing or out of sync.
func (m *Mirror) CheckJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	p, err := mirror.Query(ctx, m.monitor())
	if err != nil {
		return fmt.Errorf("check the mirror jobs: %w", err)
	}
	if p.Jobs < len(m.mirrored()) || !p.Synced {
		return ErrStopped
	}
	return nil
}

// AwaitSent waits until all writes of a closed epoch have been sent, or the session ends.
func (m *Mirror) AwaitSent(epoch uint64) error { return m.queue.sent(epoch) }

// Committed records that the backup host has applied an epoch. final means that the guest stays paused to be moved.
func (m *Mirror) Committed(epoch uint64, final bool) {
	if len(m.conns) == 0 {
		return
	}
	m.queue.committed(epoch)
	m.bitmaps.committed(epoch)
	if final && m.CheckStorage() == nil { // A failed disk is no copy of anything.
		m.handover.pause()
	}
}

// Flush ends the open epoch early, and waits until the backup host has committed all writes so far.
func (m *Mirror) Flush(ctx context.Context) error { return m.queue.flush(ctx) }

// ReleaseImages stops the mirror jobs for the switchover of a live migration. Otherwise QEMU keeps its images locked.
func (m *Mirror) ReleaseImages(ctx context.Context) error {
	m.bitmaps.cancel()
	return m.stopJobs(ctx)
}

// Close stops mirroring, and waits for the Mirror's goroutines. If the guest is failing over, its QEMU may be dead or
// hung, and is left alone.
func (m *Mirror) Close(failingOver bool) {
	m.synced.Store(nil)
	exited := m.qemuExited()
	m.queue.fail(errClosed)
	m.bitmaps.cancel()
	m.bitmaps.wait()
	if !failingOver && !exited && len(m.session.Volumes) > 0 {
		m.leaveQEMU()
	}

	m.disconnect()
	m.sending.Wait()
	if exited {
		m.keepLastWrites()
	}
	if _, writes, ok := m.queue.uncommitted(); !ok || len(writes) > 0 || m.handover.paused == nil {
		m.handover.close()
	}
	m.queue.discard()
	m.tpm.close()
}

// leaveQEMU stops the mirror jobs, which is only safe while their servers still run.
func (m *Mirror) leaveQEMU() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(m.ctx), commandTimeout)
	defer cancel()
	if err := m.stopJobs(ctx); err != nil {
		m.log.Warn("could not stop QEMU's mirror jobs; the next session will stop them", "err", err)
	} else if err := image.CloseDetached(ctx, m.libvirt, m.session.Info, m.session.Volumes); err != nil {
		m.log.Warn("could not check whether QEMU keeps a detached disk open", "err", err)
	}
	m.cleanUpCopies(ctx)
}

// disconnect closes the NBD connections. No write reaches the queue after it has returned.
func (m *Mirror) disconnect() {
	m.hangUp()
	m.servers.Wait()
	m.conns = nil
}

func (m *Mirror) hangUp() {
	for _, conn := range m.conns {
		conn.Close()
	}
}

func (m *Mirror) stopJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return mirror.StopServed(ctx, m.monitor(), m.hangUp)
}
