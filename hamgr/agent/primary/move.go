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
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/migration"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// A guest whose memory is not copied all the time moves with it all the same, if QEMU can send it: while it runs, its QEMU sends it to one that
// waits at the backup. When little is left the guest is paused. Its last writes are committed, the mirrors of its disks end, and the rest is
// sent. Then the cluster decides whose the guest is. If anything fails before that, the guest goes on here.

const (
	// expectTimeout bounds the wait for the backup's QEMU.
	expectTimeout = node.MergeMost + 30*time.Second
	// downtime is for how long a guest with KVM may be paused while the rest of its memory is sent.
	downtime = 300 * time.Millisecond
	// switchTimeout bounds the time from its last commit until the backup has all of it.
	switchTimeout = 10 * time.Second
)

// move is one attempt to move the guest with its memory.
type move struct {
	source *migration.Source
	begun  bool                   // QEMU was told to send it
	since  time.Time              // when the guest was seen to be paused
	stands chan struct{}          // closed then; QEMU waits before the last step
	over   chan struct{}          // closed when nothing of the attempt is under way but that
	boots  atomic.Pointer[string] // why it is shut down instead; nil: it is not
}

func newMove() *move { return &move{stands: make(chan struct{}), over: make(chan struct{})} }

func (m *move) standsStill() bool { return m != nil && isClosed(m.stands) }

// bootsError is why a guest can move only by being shut down, and booted on the backup.
type bootsError struct{ why string }

func (e bootsError) Error() string { return e.why }

// send returns when the guest is paused and its epoch is to end for the last time here.
func (s *writes) send(m *move) error {
	name := s.initial.Domain
	if why := domain.PauseReason(name); why != "" && why != domain.ByUser {
		return fmt.Errorf("it is not running (%s); move it when it resumes", why)
	}
	if why := s.info.Stays(); why != "" {
		return bootsError{why}
	}
	client := s.node.Libvirt.Monitor(name)
	blocked, err := migration.Blocked(s.ctx, client)
	if err != nil {
		return err
	}
	if len(blocked) > 0 {
		return bootsError{"QEMU cannot migrate it live: " + strings.Join(blocked, "; ")}
	}
	conn, err := s.expect()
	if err != nil {
		return err
	}
	m.begun = true
	source, ours, err := migration.Start(s.ctx, client, migration.Options{Bandwidth: s.node.SyncBandwidth, Downtime: downtime})
	if err != nil {
		conn.Close()
		if refused := (*qmp.CommandError)(nil); errors.As(err, &refused) && refused.Command == "migrate" {
			return bootsError{refused.Error()}
		}
		return err
	}
	s.watches.Go(func() {
		defer conn.Close()
		defer ours.Close()
		defer context.AfterFunc(s.ctx, func() { conn.Close(); ours.Close() })()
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

// expect has the backup start a QEMU for the guest.
func (s *writes) expect() (conn transport.Conn, err error) {
	n, o := s.node, s.initial
	on, err := n.Libvirt.RunsOn(s.ctx, s.info)
	if err != nil {
		return conn, err
	}
	c, err := n.Endpoint.Dial(s.ctx, transport.Move, n.Cluster.State().Nodes[o.Backup].Addr)
	if errors.Is(err, transport.ErrNoService) {
		return conn, bootsError{"hamgr on " + o.Backup + " is too old to accept a live migration"}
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
		err = bootsError{answer.Refused}
	case answer.Refused != "":
		err = errors.New(answer.Refused)
	}
	if err != nil {
		return conn, errors.Join(err, c.Close())
	}
	return c.(transport.Conn), c.SetDeadline(time.Time{})
}

// switchOver is for a guest that is paused and whose last writes are committed. It returns when the backup has all of it.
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
	if err := d.stopMirrors(ctx, d.client()); err != nil { // QEMU keeps its images otherwise
		return err
	}
	mirrored := time.Now()
	err = s.move.source.Switch(ctx)
	s.log.Info("paused the guest to complete the move", "until_committed", committed.Sub(s.move.since), "until_not_mirrored", mirrored.Sub(committed),
		"until_there", time.Since(mirrored), "err", err)
	return err
}

var errNotTaken = errors.New("the managers did not transfer the guest to its backup host, so it keeps running here")

// Resume is for a guest that was not handed over. Its disks are not mirrored any more, so the session is over.
func (s *writes) Resume() error { return errNotTaken }

// stay has a guest go on here that was on its way. The session is over.
func (s *writes) stay() {
	if s.move == nil {
		return
	}
	<-s.move.over
	if m := s.machine; s.move.begun {
		m.mayBeInCOLO = true
		_ = m.freeOnce(context.WithoutCancel(s.lifetime)) // freeQEMU goes on if it fails
	}
}
