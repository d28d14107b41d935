package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/migration"
)

// A guest in restart mode is moved by live migration, if QEMU supports that for its devices. While the guest runs, its
// memory is sent to a QEMU on the backup host. When little is left, the guest is paused, its last writes are committed,
// the disk mirrors are stopped, and the remaining memory is sent. The cluster then transfers the ownership. If anything
// fails before that, the guest continues on this host.

const (
	// expectTimeout bounds the wait for the backup host to start its QEMU.
	expectTimeout = node.MergeMost + helloTimeout
	// downtime is how long a KVM guest may be paused while its remaining memory is sent.
	downtime = 300 * time.Millisecond
)

// move is one attempt to move the guest. The switchover is its last step, in which the guest is paused and the
// destination takes over.
type move struct {
	source *migration.Source
	begun  bool                   // QEMU has been told to migrate
	since  time.Time              // when the guest was paused
	paused chan struct{}          // closed when the guest is paused and QEMU waits for the switchover
	over   chan struct{}          // closed when runMove returns
	reboot atomic.Pointer[string] // why the guest is rebooted instead of migrated, if it is

	withdrawn chan struct{} // closed when the cluster no longer requests the move
	flushTime time.Duration // how long the destination's last flush took
}

func newMove() *move {
	return &move{paused: make(chan struct{}), over: make(chan struct{}), withdrawn: make(chan struct{})}
}

// followRequest starts an attempt when a move is requested, and stops it when the request is withdrawn. A new request
// waits until the previous attempt has ended.
func (w *diskWrites) followRequest(moving bool) {
	idle := w.move == nil || wait.IsClosed(w.move.over) && !w.move.isPaused()
	switch {
	case !moving && w.moveRequested:
		w.moveRequested = false
		close(w.move.withdrawn)
	case moving && !w.moveRequested && idle:
		m := newMove()
		w.move, w.moveRequested = m, true
		w.workers.Go(func() { w.runMove(m) })
	}
}

// isPaused reports whether the guest is paused for the switchover. m may be nil.
func (m *move) isPaused() bool { return m != nil && wait.IsClosed(m.paused) }

// needsRebootError means that the guest can only be moved by shutting it down and booting it on the backup host.
type needsRebootError struct{ why string }

func (e needsRebootError) Error() string { return e.why }

// runMove moves the guest, by live migration if possible, or reports to the cluster why the move failed.
func (w *diskWrites) runMove(m *move) {
	defer close(m.over)
	err := w.prepareMove(m)
	if err == nil {
		err = w.migrate(m)
	}
	if err == nil || w.ctx.Err() != nil {
		return
	}
	if m.begun {
		ctx, cancel := context.WithTimeout(w.ctx, RecoverTimeout)
		defer cancel()
		if err := RecoverGuest(ctx, w.node.Libvirt, w.policy.Domain); err != nil {
			w.abort(err) // cancelMove retries.
			return
		}
	}
	w.afterMigrationFailed(m, err)
}

// prepareMove takes the slow steps of a migration or a reboot while the guest still runs.
func (w *diskWrites) prepareMove(m *move) (err error) {
	requested, cancel := wait.WithEvents(w.ctx, m.withdrawn)
	defer cancel()
	if m.flushTime, err = FlushReplica(requested, w.node, w.stats, w.policy); err != nil {
		return err
	}
	unhurried, stop := whileUnhurried(requested, w.node, w.policy)
	defer stop()
	_, _ = w.flushOwnDisks(unhurried) // A slow disk is no reason to stay on it.
	w.changes.Flush(w.ctx)            // The destination starts from the definition that the backup host has.
	return requested.Err()
}

// afterMigrationFailed moves the guest by a reboot if only that can work and it is allowed, or reports the failure.
func (w *diskWrites) afterMigrationFailed(m *move, err error) {
	reboot, needsReboot := errors.AsType[needsRebootError](err)
	p := w.node.Cluster.State().Protections[w.policy.Domain] // The session's copy may not show a cancellation yet.
	failure := w.command(core.MoveFailed, err.Error())
	switch {
	case wait.IsClosed(m.withdrawn) || !p.Moving: // A report could end the next move.
		return
	case needsReboot && !p.MayReboot():
		failure.NeedsReboot = true
	case needsReboot && m.flushTime > protocol.SlowestFlushBeforeBoot:
		failure.Cause = fmt.Sprintf("it would have to boot on %s, whose disks take %v for a flush", w.policy.Backup,
			m.flushTime.Round(time.Second))
	case needsReboot:
		w.log.Info("shutting the guest down to boot it on its backup host", "why", reboot.why)
		m.reboot.Store(&reboot.why)
		// A cancellation cannot take this back, so the guest boots on the backup host.
		if err = w.shutDown(); err == nil {
			return
		}
		failure.Cause = fmt.Sprintf("%v; live migration is not possible: %s", err, reboot.why)
	}

	if w.ctx.Err() == nil && !wait.IsClosed(m.withdrawn) {
		w.cluster.Report(failure, nil)
	}
}

// migrate starts the live migration. It returns when the guest is paused for the switchover.
func (w *diskWrites) migrate(m *move) error {
	name := w.policy.Domain
	if why := virt.PauseReason(name); why != "" && why != virt.PausedByUser {
		return fmt.Errorf("it is not running (%s); move it when it resumes", why)
	}
	why, err := preflight.WhyNotMigratable(w.ctx, w.node.Libvirt, w.info)
	if why != "" {
		return needsRebootError{why}
	}
	if err != nil {
		return err
	}
	conn, err := w.dialDestination()
	if err != nil {
		return err
	}
	return w.migrateTo(m, w.disks.Pausing(w.node.Libvirt.Monitor(name)), conn)
}

// migrationConn is the connection to the destination's QEMU.
type migrationConn interface {
	net.Conn
	CloseWrite() error
}

// migrateTo sends the guest to a destination that has accepted it, once the destination's ports forward.
func (w *diskWrites) migrateTo(m *move, monitor *qmp.Client, conn migrationConn) error {
	requested, cancel := wait.WithEvents(w.ctx, m.withdrawn)
	defer cancel()
	if err := w.awaitPorts(requested, w.policy); err != nil {
		conn.Close()
		return err
	}

	m.begun = true
	options := migration.Options{Bandwidth: w.node.Rates().SyncBandwidth, Downtime: downtime}
	source, ours, err := migration.Start(w.ctx, monitor, options)
	if err != nil {
		conn.Close()
		refused, ok := errors.AsType[*qmp.CommandError](err)
		if ok && refused.Command == "migrate" && !errors.Is(err, qmp.ErrUnknownCommand) {
			return needsRebootError{refused.Error()}
		}
		return err
	}

	w.workers.Go(func() {
		closeBoth := func() { _ = errors.Join(conn.Close(), ours.Close()) }
		defer closeBoth()
		defer context.AfterFunc(w.ctx, closeBoth)()
		node.Relay(conn, ours)
	})

	m.source = source
	if err := source.AwaitSwitch(requested); err != nil {
		return err
	}

	m.since = time.Now()
	close(m.paused)
	return nil
}

// dialDestination asks the backup host to start a QEMU for the guest, and returns the connection for the migration
// stream.
func (w *diskWrites) dialDestination() (conn transport.Conn, err error) {
	n, o := w.node, w.policy
	on, err := preflight.Platform(w.ctx, n.Libvirt, w.info)
	if err != nil {
		return conn, err
	}
	on.Blocks = preflight.RAMBlocks(w.ctx, n.Libvirt, o.Domain)

	c, err := n.Endpoint.Dial(w.ctx, transport.Move, n.Cluster.State().Nodes[o.Backup].Addr)
	if err != nil {
		return conn, err
	}
	defer context.AfterFunc(w.ctx, func() { c.Close() })()

	merge, _ := node.DiskTime(w.hello.Disks)
	c.SetDeadline(time.Now().Add(expectTimeout + merge + w.hello.AllocationTime()))
	if err := w.requestMove(c, on); err != nil {
		c.Close()
		return conn, err
	}
	return c.(transport.Conn), c.SetDeadline(time.Time{})
}

// requestMove returns nil if the backup host at the other end of conn accepts the migration.
func (w *diskWrites) requestMove(conn net.Conn, on preflight.RunsOn) error {
	o := w.policy
	request := node.MoveRequest{Domain: o.Domain, Generation: o.Generation, RunsOn: on}
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return fmt.Errorf("ask %s to accept the guest: %w", o.Backup, err)
	}

	var answer node.MoveAnswer
	if err := node.ReadMoveMessage(conn, &answer); err != nil {
		return fmt.Errorf("%s did not confirm that it accepts the guest: %w", o.Backup, err)
	}
	switch {
	case answer.Boots:
		return needsRebootError{answer.Refused}
	case answer.Refused != "":
		return errors.New(answer.Refused)
	}
	return nil
}

// switchOver completes the migration. The guest must be paused, and its last writes must be committed.
func (w *diskWrites) switchOver() error {
	committed := time.Now()
	if err := w.disks.CheckJobs(w.ctx); err != nil {
		return err
	}
	w.switching.Store(true)
	if err := w.disks.ReleaseImages(w.ctx); err != nil {
		return fmt.Errorf("stop the mirror jobs: %w", err)
	}
	mirrored := time.Now()
	err := w.move.source.Switch(w.ctx)
	w.log.Info("paused the guest to complete the move",
		"until_committed", committed.Sub(w.move.since), "until_not_mirrored", mirrored.Sub(committed),
		"until_there", time.Since(mirrored), "err", err)
	return err
}

var errNotTransferred = errors.New("the managers did not transfer the guest to its backup host, so it keeps running here")

// Resume is called if the handover has failed. It ends the session, because the disks are no longer mirrored.
func (w *diskWrites) Resume() error { return errNotTransferred }

// cancelMove cancels an unfinished move at the end of a session, so that the guest continues on this host.
func (w *diskWrites) cancelMove() {
	if w.move == nil {
		return
	}
	<-w.move.over
	if w.move.begun {
		w.process.stuck = true
		_ = w.process.recoverOnce(context.WithoutCancel(w.lifetime)) // If this fails, QEMU.Recover retries.
	}
}
