package replication

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary/diskfault"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/storage/wire"
)

// handOverTimeout limits how long a paused guest waits for the managers to approve its move. After a slow commit, it
// shrinks to minHandOverTimeout.
const handOverTimeout, minHandOverTimeout = 2 * time.Second, 500 * time.Millisecond

// Session replicates a guest to one backup host. It must not be reused after Close.
type Session struct {
	guest      Guest
	link       *link
	limit      *delayLimit
	suspension *suspension
	degraded   *degradation
	faults     *diskfault.Watch

	// These are nil unless Connect has succeeded.
	mode
	disks       *diskmirror.Mirror
	input       *inputCopies
	priority    *syncPriority
	definitions *definitionWatcher
}

// NewSession returns a session for the generation of p. ctx must last for as long as the guest is on this host.
func NewSession(ctx context.Context, g Guest, p core.Protection) *Session {
	l := newLink(ctx, g.Node, g.Log, p)
	g.Stats.session(true)
	faults := diskfault.NewWatch(l.ctx, l.abort, diskfault.GuestOn(g.Node, p.Domain))
	return &Session{
		guest: g, link: l, limit: &delayLimit{link: l, stats: g.Stats}, faults: faults,
		suspension: &suspension{link: l, cluster: g.Cluster, reported: p.Suspended},
		degraded: &degradation{
			cluster: g.Cluster, log: g.Log, unreachable: g.Unreachable, network: g.BackupNetwork,
			diskErrors: faults.Recurring, frozen: g.Frozen,
		},
	}
}

// Ready copies the disks, and prepares the copying of incoming packets.
func (s *Session) Ready(core.Protection) error {
	s.link.setClass(qos.Bulk)
	s.link.meter.wake()
	copied, err := s.disks.Sync()
	if err != nil {
		return s.link.rootCause(err)
	}
	s.guest.Stats.Update(func(now *apiv1.Stats) { now.DiskCopied = copied })
	s.input.open()
	return nil
}

// Stopping prepares for the end of an epoch.
func (s *Session) Stopping(e *protocol.Epoch) {
	if e.Order.Moving && e.Order.Mode != core.ModeRestart {
		s.guest.Node.Consoles.Detach(e.Order.Domain, captureTimeout)
	}
	s.limit.begin()
	if e.Number == 1 {
		s.link.setClass(qos.Default)
	}
	s.limit.enforce() // This step can wait for the link; see inputExpiry.
	defer s.limit.cancel()
	e.InputQueued = s.input.pause(captureTimeout, s.silent)
}

// silent reports whether no output waits for the end of the epoch.
func (s *Session) silent() bool {
	if !s.guest.Output.Held() {
		return true
	}
	sent, err := s.guest.Output.AwaitOutput(s.link.ctx, time.Now())
	return !sent && err == nil
}

// Stopped closes the epoch of the disks. If a mirror has failed, the epoch must not be committed, unless the mirror
// ended because the guest was shut down for a move.
func (s *Session) Stopped(e *protocol.Epoch) (err error) {
	e.DiskWrites, err = s.disks.EndEpoch()
	if mutant.Is(mutant.IgnoreFailedMirror) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := s.disks.CheckConnections(); err != nil && !s.guest.Events.ShutDownForMove(s.link.lifetime, s.link.qemu) {
		return err
	}
	return nil
}

// Resumed is called after Capture, whether that has succeeded or not.
func (s *Session) Resumed(*protocol.Epoch) { s.priority.captured = time.Now() }

// Commit waits until the backup host has the epoch. The delay limit is not enforced during Capture, because a QEMU that
// hangs there needs its replica for a failover.
func (s *Session) Commit(e *protocol.Epoch) error {
	if !s.guest.Output.Held() && !s.limit.throttled {
		s.limit.renew()
	}
	s.limit.enforce()
	defer time.AfterFunc(meterInterval, s.link.meter.wake).Stop()
	return s.link.rootCause(s.mode.Commit(e))
}

// Committed completes an epoch whose output has been released.
func (s *Session) Committed(e *protocol.Epoch) error {
	defer s.limit.end()
	s.priority.committed(e)
	if e.Answer.Epoch == e.Number { // Otherwise there was nothing to commit.
		s.disks.Committed(e.Number, e.Order.Moving)
	}
	if err := s.input.committed(e); err != nil {
		return s.link.rootCause(err)
	}
	s.degraded.report(e.Order, s.input.problem())
	return nil
}

// HandOver proposes a planned move while the guest is paused, and retries for up to handOverTimeout.
func (s *Session) HandOver(c core.Command) error {
	s.limit.begin()
	defer s.limit.end()
	if missing := s.definitions.missing(min(time.Second, time.Until(s.limit.deadline))); missing != "" {
		c.Cause += "; " + missing
	}
	timeout := min(handOverTimeout, time.Until(s.limit.deadline)+minHandOverTimeout)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.link.ctx), timeout)
	defer cancel()
	c.KeepsDisks = s.disks.Reusable()
	err := s.guest.Node.Tell(ctx, c)
	if err != nil {
		s.guest.Log.Warn("handover failed; the guest keeps running here", "err", err)
	}
	return err
}

// Leave ends the session, and lets the guest run on. Its output stays as it is.
func (s *Session) Leave() {
	if s.mode != nil {
		s.leave()
	}
	s.link.abort(nil)
}

// Hangs reports whether Leave has failed, so that the guest may still be paused.
func (s *Session) Hangs() bool { return s.guest.QEMU.stuck }

// Over stops the disk mirror and the packet copies. If the guest is failing over, the network keeps sending its packets
// here for a moment, so the copies continue; see StopLateCopies.
func (s *Session) Over(failingOver bool) {
	if s.limit.deadline.IsZero() { // The output stays held until the managers decide.
		s.limit.begin()
	}
	if s.mode != nil {
		s.disks.Close(failingOver)
		s.input.close(failingOver)
	}
}

// HasLateCopies reports whether Over has left the packet copies running. s may be nil.
func (s *Session) HasLateCopies() bool { return s != nil && s.input != nil && s.input.late != nil }

// StopLateCopies stops those copies, which otherwise end after LateLimit. s may be nil.
func (s *Session) StopLateCopies() {
	if s.HasLateCopies() {
		s.input.stopLate()
	}
}

// Close disconnects from the backup host, and waits for the session's goroutines.
func (s *Session) Close() {
	s.link.close()
	s.limit.end()
	s.guest.Stats.session(false)
}

// TooSlow reports whether the session was ended because it delayed the guest for too long, or because a checkpoint
// was too large for the backup host. An immediate new session would probably end in the same way.
func (s *Session) TooSlow() bool {
	cause := context.Cause(s.link.ctx)
	refused, ok := errors.AsType[*wire.RefusedError](cause)
	return errors.Is(cause, pacing.ErrTooSlow) || ok && refused.Code == wire.CodeTooLarge
}
