package primary

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// commitEvery is the length of an epoch with disk writes, if no output is waiting for its commit.
	commitEvery = 10 * time.Millisecond
	// askEvery is the interval at which an idle guest's backup host is asked for a sign of life, and at which QEMU's
	// mirror jobs are checked.
	askEvery = time.Second
)

// writes is the protocol.Stream of restart mode. It replicates only disk writes, and never pauses the guest. An epoch
// ends first for the output, which is the first part, and then for the disks. So every write that was complete when a
// packet was sent belongs to the packet's epoch or an earlier one.
//
// A packet need not wait for a commit if nothing was written. However, a host that is cut off must not answer any
// request while the guest is booted elsewhere. Output is therefore released only if the backup host has answered very
// recently; otherwise it is asked again. Nothing else counts as a sign of life.
type writes struct {
	*stream
	began     time.Time   // when the current epoch started
	leaving   bool        // a move was requested
	move      *move       // the last attempt to move; nil if there was none
	switching atomic.Bool // the mirror jobs are being stopped to complete a move
}

// Connect asks the backup host to prepare the replica of the guest's disks.
func (s *writes) Connect(o core.Protection) error {
	if err := s.connect(o, guestxml.BootProblems); err != nil {
		return err
	}
	s.confirm = s.stillAnswers
	s.degraded.unbootable.set("") // the backup host has just done a trial start
	return nil
}

// Copy only starts the watchers. There is no memory to copy, and disks.Ready has already copied the disks.
func (s *writes) Copy() error {
	s.endTurn()
	s.watches.Go(s.watchQEMU)
	s.watches.Go(s.watchStart)
	s.watches.Go(s.tellChanges)
	return nil
}

// watchQEMU ends the session if the replica would become incomplete. That happens when somebody cancels a mirror job,
// because QEMU then stops mirroring before it closes the socket. It also happens when a disk or a network interface is
// attached, because that would be neither replicated nor buffered.
func (s *writes) watchQEMU() {
	client := s.disks.client()
	for wait.Sleep(s.ctx, askEvery) == nil {
		ctx, cancel := context.WithTimeout(s.ctx, mirrorTimeout)
		p, err := mirror.Query(ctx, client)
		cancel()
		if s.switching.Load() {
			return
		}
		if err == nil && (p.Jobs < len(s.disks.mirrored()) || !p.Synced) {
			err = errMirror
		} else {
			err = s.sameDevices()
		}
		incomplete := errors.Is(err, errMirror) || errors.Is(err, errDevices)
		if incomplete && !exitsWithin(s.ctx, s.qemu, exitTimeout) { // if QEMU has exited, that is the cause
			s.end(err)
		}
	}
}

// Run returns when there are writes to commit, or when the backup host must be asked for a sign of life.
func (s *writes) Run() error {
	if !s.sent.IsZero() {
		s.stats.output(time.Since(s.sent))
		s.sent = time.Time{}
	}
	order, changed := s.current()
	if order != s.seen || !s.network.Held() {
		s.seen = order
		return s.rootCause(s.ctx.Err())
	}
	queue := s.disks.queue
	sent, err := s.awaitOutput(s.began.Add(askEvery), changed, queue.wrote)
	if err == nil && !sent && queue.open().count > 0 {
		sent, err = s.awaitOutput(s.began.Add(commitEvery), changed, queue.full)
	}
	if sent {
		s.sent = time.Now()
	}
	return s.rootCause(err)
}

// awaitOutput returns true when the guest has sent a packet. It returns false at the deadline, when one of the channels
// is ready, or when the guest is paused for a move.
func (s *writes) awaitOutput(until time.Time, changed, disks <-chan struct{}) (bool, error) {
	var stands <-chan struct{}
	if s.move != nil {
		stands = s.move.stands
	}
	ctx, end := endWith(s.ctx, changed, disks, stands, s.exited())
	defer end()
	sent, err := s.network.buffer.AwaitOutput(ctx, until)
	if err == nil {
		err = s.ctx.Err()
	}
	ended := s.qemu != nil && s.qemu.HasEnded()
	if err == nil && !sent && ended && s.left(s.qemu) {
		err = s.move.hasLeft()
	}
	return sent, err
}

// Capture ends the epoch without pausing the guest. It also starts a requested move.
func (s *writes) Capture(e *protocol.Epoch, stopped func() error) error {
	switch {
	case s.move.standsStill() && !e.Order.Moving:
		return errNotTaken
	case e.Order.Moving && !s.leaving:
		m := newMove()
		s.move = m
		s.watches.Go(func() { s.leave(m) })
	}
	s.leaving = e.Order.Moving
	e.Order.Moving = s.move.standsStill() // until it is paused, the guest keeps running here
	if e.Order.Moving && s.pauseReason() == virt.PausedByUser {
		_ = s.report.Propose(s.suspension(true)) // after an error the guest runs on its new host
	}
	s.began, s.epoch = time.Now(), e.Number
	s.checkpoint.Reset(e.Number)
	err := stopped()
	s.checkpoint.DiskWrites = e.DiskWrites
	return s.rootCause(err)
}

// Commit returns when the backup host has committed the epoch's writes.
func (s *writes) Commit(e *protocol.Epoch) error {
	if e.Number > 1 && !e.Order.Moving && e.DiskWrites == 0 && s.answeredLately() {
		return nil
	}
	if err := s.disks.queue.sent(e.Number); err != nil { // The queue has its own time limit.
		return s.rootCause(err)
	}
	ctx, cancel := context.WithTimeout(s.ctx, commitTimeout)
	defer cancel()
	var err error
	if e.Answer, err = s.ask(ctx); err != nil {
		return err
	}
	s.stats.epoch(0, time.Since(s.began), true, s.checkpoint)
	if e.Order.Moving {
		return s.rootCause(s.switchOver())
	}
	return nil
}

// ask makes the backup host commit the epoch. If it already has, it only acknowledges it again.
func (s *writes) ask(ctx context.Context) (wire.Committed, error) {
	if err := s.sender.End(ctx, s.checkpoint); err != nil {
		return wire.Committed{}, s.rootCause(err)
	}
	return s.awaitCommit(ctx)
}

func (s *writes) answeredLately() bool { return time.Since(s.confirmed) < confirmedFor-closeDelay }

// stillAnswers is session.confirm in mode restart.
func (s *writes) stillAnswers(ctx context.Context, expired bool) (until time.Time, err error) {
	if expired || !s.answeredLately() {
		_, err = s.ask(ctx)
	}
	return s.confirmed.Add(confirmedFor), err
}

// Leave ends the session. It commits the last writes of a guest that was shut down to move, or cancels a migration. The
// mirror jobs are stopped by disks.Over.
func (s *writes) Leave() {
	if s.disks.queue != nil && s.left(s.qemu) {
		s.commitRest()
	}
	s.end(nil)
	s.stay()
	s.stream.Leave()
}

// streams is a protocol.Stream that uses checkpoints or disk writes only, depending on the session's mode.
type streams struct {
	protocol.Stream
	checkpoints *stream
}

// Connect selects the stream for the guest's mode, and connects it.
func (s *streams) Connect(o core.Protection) error {
	s.Stream = s.checkpoints
	if o.Mode == core.ModeRestart {
		s.Stream = &writes{stream: s.checkpoints}
	}
	return s.Stream.Connect(o)
}

const (
	// askStartEvery is the interval at which the backup host is asked whether it could still boot the guest.
	askStartEvery = time.Minute
	// askStartTimeout limits the wait for its answer.
	askStartTimeout = 20 * time.Second
)

// watchStart marks the guest as degraded while the backup host could not boot it. That can change at any time, because
// nothing is reserved for the guest there.
func (s *writes) watchStart() {
	for wait.Sleep(s.ctx, askStartEvery) == nil {
		info, err := s.node.Libvirt.Inspect(s.ctx, s.info.Name)
		if err != nil { // the guest has stopped, or libvirt is down
			continue
		}
		s.askStart(s.ctx, apiv1.GuestNeeds{
			Domain: s.info.Name, UUID: s.info.UUID, MemoryBytes: s.info.MemoryBytes,
			Needs: info.StartNeeds(s.initial.Primary), Boot: true, Try: true,
		}, s.initial.Backup)
	}
}

// askStart asks the backup host once. It keeps the first reason until the problem is gone, because the figures in the
// reason change constantly. If the host does not answer, nothing changes.
func (s *stream) askStart(ctx context.Context, needs apiv1.GuestNeeds, backup string) {
	ctx, cancel := context.WithTimeout(ctx, askStartTimeout)
	defer cancel()
	err := s.node.Host(s.node.Cluster.State().Nodes[backup]).CanTake(ctx, needs)
	switch {
	case err == nil:
		s.degraded.unbootable.set("")
	case apiv1.AsError(err).Code != apiv1.CodeRefused:
		s.log.Debug("could not check whether the backup host can boot the guest", "err", err)
	case s.degraded.unbootable.get() == "":
		s.degraded.unbootable.set(backup + " could not boot it now: " + err.Error())
	}
}
