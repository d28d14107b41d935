package primary

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/migration"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// A guest in restart mode is moved by live migration, if QEMU supports that for its devices. While the guest runs, its
// memory is sent to a QEMU on the backup host. When little is left, the guest is paused, its last writes are committed,
// the disk mirrors are stopped, and the remaining memory is sent. The cluster then transfers the ownership. If anything
// fails before that, the guest continues on this host.

const (
	// expectTimeout bounds the wait for the backup host to start its QEMU.
	expectTimeout = node.MergeMost + 30*time.Second
	// downtime is how long a KVM guest may be paused while its remaining memory is sent.
	downtime = 300 * time.Millisecond
	// switchTimeout bounds the time from the last commit until the migration is complete.
	switchTimeout = 10 * time.Second
)

// move is one attempt to move the guest. The switchover is its last step, in which the guest is paused and the
// destination takes over.
type move struct {
	source *migration.Source
	begun  bool                   // QEMU has been told to migrate
	since  time.Time              // when the guest was paused
	stands chan struct{}          // closed when the guest is paused and QEMU waits for the switchover
	over   chan struct{}          // closed when leave returns
	boots  atomic.Pointer[string] // why the guest is rebooted instead of migrated, if it is
}

func newMove() *move { return &move{stands: make(chan struct{}), over: make(chan struct{})} }

// standsStill reports whether the guest is paused for the switchover. m may be nil.
func (m *move) standsStill() bool { return m != nil && isClosed(m.stands) }

// needsRebootError means that the guest can only be moved by shutting it down and booting it on the backup host.
type needsRebootError struct{ why string }

func (e needsRebootError) Error() string { return e.why }

// send starts the live migration. It returns when the guest is paused for the switchover.
func (s *writes) send(m *move) error {
	name := s.initial.Domain
	if why := virt.PauseReason(name); why != "" && why != virt.PausedByUser {
		return fmt.Errorf("it is not running (%s); move it when it resumes", why)
	}
	if why := s.info.Stays(); why != "" {
		return needsRebootError{why}
	}
	client := s.node.Libvirt.Monitor(name)
	blocked, err := migration.Blocked(s.ctx, client)
	if err != nil {
		return err
	}
	if len(blocked) > 0 {
		return needsRebootError{"QEMU cannot migrate it live: " + strings.Join(blocked, "; ")}
	}
	conn, err := s.expect()
	if err != nil {
		return err
	}
	m.begun = true
	options := migration.Options{Bandwidth: s.node.SyncBandwidth, Downtime: downtime}
	source, ours, err := migration.Start(s.ctx, client, options)
	if err != nil {
		conn.Close()
		if refused, ok := errors.AsType[*qmp.CommandError](err); ok && refused.Command == "migrate" {
			return needsRebootError{refused.Error()}
		}
		return err
	}
	s.watches.Go(func() {
		closeBoth := func() { _ = errors.Join(conn.Close(), ours.Close()) }
		defer closeBoth()
		defer context.AfterFunc(s.ctx, closeBoth)()
		node.Relay(conn, ours)
	})
	m.source = source
	if err := source.AwaitSwitch(s.ctx); err != nil {
		return err
	}
	m.since = time.Now()
	close(m.stands)
	return nil
}

// expect asks the backup host to start a QEMU for the guest, and returns the connection for the migration stream.
func (s *writes) expect() (conn transport.Conn, err error) {
	n, o := s.node, s.initial
	on, err := preflight.Platform(s.ctx, n.Libvirt, s.info)
	if err != nil {
		return conn, err
	}
	c, err := n.Endpoint.Dial(s.ctx, transport.Move, n.Cluster.State().Nodes[o.Backup].Addr)
	if errors.Is(err, transport.ErrNoService) {
		return conn, needsRebootError{"hamgr on " + o.Backup + " is too old to accept a live migration"}
	}
	if err != nil {
		return conn, err
	}
	defer context.AfterFunc(s.ctx, func() { c.Close() })()
	c.SetDeadline(time.Now().Add(expectTimeout))
	var answer node.MoveAnswer
	err = json.NewEncoder(c).Encode(node.MoveRequest{Domain: o.Domain, Generation: o.Generation, RunsOn: on})
	if err == nil {
		err = json.NewDecoder(c).Decode(&answer)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("%s did not confirm that it accepts the guest: %w", o.Backup, err)
	case answer.Boots:
		err = needsRebootError{answer.Refused}
	case answer.Refused != "":
		err = errors.New(answer.Refused)
	}
	if err != nil {
		return conn, errors.Join(err, c.Close())
	}
	return c.(transport.Conn), c.SetDeadline(time.Time{})
}

// switchOver completes the migration. The guest must be paused, and its last writes must be committed.
func (s *writes) switchOver() error {
	ctx, cancel := context.WithTimeout(s.ctx, switchTimeout)
	defer cancel()
	committed := time.Now()
	d := s.disks
	p, err := mirror.Query(ctx, d.client())
	if err == nil && (p.Jobs < len(d.mirrored()) || !p.Synced) {
		err = errMirror
	}
	if err != nil {
		return err
	}
	s.switching.Store(true)
	d.marks.stop()
	if err := d.stopMirrors(ctx, d.client()); err != nil { // Otherwise, QEMU keeps its images locked.
		return err
	}
	mirrored := time.Now()
	err = s.move.source.Switch(ctx)
	s.log.Info("paused the guest to complete the move",
		"until_committed", committed.Sub(s.move.since), "until_not_mirrored", mirrored.Sub(committed),
		"until_there", time.Since(mirrored), "err", err)
	return err
}

var errNotTaken = errors.New("the managers did not transfer the guest to its backup host, so it keeps running here")

// Resume is called if the handover has failed. It ends the session, because the disks are no longer mirrored.
func (s *writes) Resume() error { return errNotTaken }

// stay cancels an unfinished move at the end of a session, so that the guest continues on this host.
func (s *writes) stay() {
	if s.move == nil {
		return
	}
	<-s.move.over
	if m := s.machine; s.move.begun {
		m.mayBeInCOLO = true
		_ = m.freeOnce(context.WithoutCancel(s.lifetime)) // If this fails, freeQEMU retries.
	}
}
