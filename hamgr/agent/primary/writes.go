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
	// commitEvery is how soon after a commit the next one begins while no output waits for it.
	commitEvery = 10 * time.Millisecond
	// askEvery is how often the backup is asked by a guest that writes nothing, and QEMU whether it mirrors the disks.
	askEvery = time.Second
)

// writes replicates a guest's disk writes and nothing else (protocol.Stream, mode restart). The guest is never paused. An epoch ends
// first for the output, which is the first part, and then for the disks. So every write that was complete when a packet was sent
// belongs to the packet's epoch or an earlier one.
//
// A packet need not wait if nothing was written. But a host that is cut off must not answer, not even reads, while the guest is booted
// elsewhere. So the backup must have answered a moment ago, or is asked again. Nothing else counts as a sign of life.
type writes struct {
	*stream
	began     time.Time   // the epoch under way
	leaving   bool        // the guest is to move
	move      *move       // the last attempt; nil: there was none
	switching atomic.Bool // the mirrors are being ended, as the guest moves
}

// Connect has the backup prepare files for the guest's disks.
func (s *writes) Connect(o core.Protection) error {
	if err := s.connect(o, guestxml.BootProblems); err != nil {
		return err
	}
	s.confirm = s.stillAnswers
	s.degraded.unbootable.set("") // it has just been asked
	return nil
}

// Copy has nothing to do: the disks were copied when their part was made ready.
func (s *writes) Copy() error {
	s.endTurn()
	s.watches.Go(s.watchQEMU)
	s.watches.Go(s.watchStart)
	s.watches.Go(s.tellChanges)
	return nil
}

// watchQEMU ends the session when somebody else has ended a mirror: QEMU lets writes pass without it from then on, and may close its
// socket later. Nor would a disk or a network card that was attached meanwhile be copied, or held.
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
		lacks := errors.Is(err, errMirror) || errors.Is(err, errDevices)
		if lacks && !exitsWithin(s.ctx, s.qemu, exitTimeout) { // else its end is what counts
			s.end(err)
		}
	}
}

// Run returns when there is something to commit, or to ask.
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

// awaitOutput returns when the guest has sent something; or at a time, or with news: false.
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

// Capture ends the epoch while the guest runs, or is paused to move.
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
	e.Order.Moving = s.move.standsStill() // until then it runs on here, also while it shuts down
	if e.Order.Moving && s.pauseReason() == virt.PausedByUser {
		_ = s.report.Propose(s.suspension(true)) // else it runs there
	}
	s.began, s.epoch = time.Now(), e.Number
	s.checkpoint.Reset(e.Number)
	err := stopped()
	s.checkpoint.DiskWrites = e.DiskWrites
	return s.rootCause(err)
}

// Commit returns when the backup has what was written.
func (s *writes) Commit(e *protocol.Epoch) error {
	if e.Number > 1 && !e.Order.Moving && e.DiskWrites == 0 && s.answeredLately() {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, commitTimeout)
	defer cancel()
	if err := s.disks.queue.sent(e.Number); err != nil {
		return s.rootCause(err)
	}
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

// ask has the backup commit the epoch, or say once more that it has.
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

// Leave is the end of the session. QEMU takes no part in it but by its mirrors, which end with their part, and where the guest was on its way.
func (s *writes) Leave() {
	if s.disks.queue != nil && s.left(s.qemu) {
		s.commitRest()
	}
	s.end(nil)
	s.stay()
	s.stream.Leave()
}

// streams is the stream that a session's mode needs.
type streams struct {
	protocol.Stream
	checkpoints *stream
}

// Connect chooses it.
func (s *streams) Connect(o core.Protection) error {
	if s.Stream = s.checkpoints; o.Mode == core.ModeRestart {
		s.Stream = &writes{stream: s.checkpoints}
	}
	return s.Stream.Connect(o)
}

const (
	// askStartEvery is how often the backup is asked whether it could boot the guest now.
	askStartEvery = time.Minute
	// askStartTimeout bounds its answer.
	askStartTimeout = 20 * time.Second
)

// watchStart has people know when the backup could not boot the guest any more: nothing there is reserved for it.
func (s *writes) watchStart() {
	for wait.Sleep(s.ctx, askStartEvery) == nil {
		info, err := s.node.Libvirt.Inspect(s.ctx, s.info.Name)
		if err != nil { // it has ended, or libvirt is away
			continue
		}
		s.askStart(s.ctx, apiv1.GuestNeeds{
			Domain: s.info.Name, UUID: s.info.UUID, MemoryBytes: s.info.MemoryBytes, Needs: info.StartNeeds(s.initial.Primary), Boot: true, Try: true,
		}, s.initial.Backup)
	}
}

// askStart keeps the first reason until there is none: the figures in it change all the time. Without an answer all stays as it is.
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
