package primary

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/internal/wait"
)

// pace is when the epochs of a session end, and what their checkpoints take.
type pace struct {
	clock    protocol.Clock // when the epoch under way is to end
	vcpus    vcpus
	resumed  time.Time     // when the guest began to run in this epoch
	sent     time.Time     // when the guest was seen to have sent something in this epoch; zero: not
	asked    time.Time     // when QEMU was to stop the guest last; zero: not yet
	captured time.Time     // when this process had all of that checkpoint
	took     time.Duration // from then on until it was committed
}

// begin begins an epoch: the guest has run since a time.
func (s *stream) begin(since time.Time) {
	s.resumed = since
	if s.asked.IsZero() {
		return
	}
	paused := since.Sub(s.asked)
	s.clock.IdleShare = s.vcpus.idleShare(time.Now(), paused)
	s.clock.Next(since, paused)
	s.stats.epoch(paused, s.took, s.clock.Idle, s.checkpoint)
}

// ran is how long the guest ran in the epoch that is being captured or committed.
func (p *pace) ran() time.Duration { return p.asked.Sub(p.resumed) }

// awaitEnd returns when the epoch is to end.
func (s *stream) awaitEnd() error {
	s.clock.Idle = false
	order, changed := s.current()
	if order != s.seen {
		return nil // the parts see a new order at the end of an epoch
	}
	ctx, end := endWith(s.ctx, changed, s.disks.queue.full)
	defer end()
	if s.flow.slice > 0 {
		_ = wait.Sleep(ctx, time.Until(s.resumed.Add(s.flow.slice)))
		return s.ctx.Err()
	}
	for s.clock.Budget > 0 && s.sent.IsZero() && ctx.Err() == nil && time.Now().Before(s.clock.End()) {
		sent, err := s.network.buffer.AwaitOutput(ctx, s.clock.End())
		if err != nil {
			return err
		}
		if sent {
			s.sent = time.Now()
			s.clock.Output(s.sent)
		}
	}
	s.clock.Idle = !s.sent.IsZero() && s.awaitIdle(ctx)
	if !s.clock.Idle {
		_ = wait.Sleep(ctx, time.Until(s.clock.End())) // a new order or a full disk queue ends the epoch early
	}
	return s.ctx.Err()
}

const (
	// idleFirst is the time between the first two looks whether the guest has something to do. They become rarer.
	idleFirst = 100 * time.Microsecond
	idleMost  = 2 * time.Millisecond
)

// awaitIdle reports whether the guest becomes idle before the regular end of the epoch. A pause costs it nothing then.
func (s *stream) awaitIdle(ctx context.Context) bool {
	for every := idleFirst; !s.vcpus.idle(); every = min(2*every, idleMost) {
		left := time.Until(s.clock.End())
		if left <= 0 || ctx.Err() != nil {
			return false
		}
		wait.Precisely(min(every, left))
	}
	return true
}
