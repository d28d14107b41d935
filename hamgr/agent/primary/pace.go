package primary

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/internal/wait"
)

// pace holds the timing of a session's epochs.
type pace struct {
	clock    protocol.Clock // decides when the current epoch ends
	vcpus    vcpus
	resumed  time.Time     // when the guest started running in this epoch
	sent     time.Time     // when its first output in this epoch was noticed; zero if there is none
	asked    time.Time     // when QEMU was last asked for a checkpoint; zero before the first
	captured time.Time     // when that checkpoint had been read from QEMU
	took     time.Duration // from captured until the commit
}

// begin starts an epoch in which the guest has been running since the given time, and accounts for the pause before it.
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

// ran returns how long the guest ran in the epoch that is being captured or committed.
func (p *pace) ran() time.Duration { return p.asked.Sub(p.resumed) }

// awaitEnd waits until the next checkpoint is due. Without output, that is at the clock's regular end. With output, it
// is as soon as the pause budget allows or the guest is idle. A change of the protection policy or a full disk queue
// ends the epoch immediately.
func (s *stream) awaitEnd() error {
	s.clock.Idle = false
	policy, changed := s.current()
	if policy != s.seen {
		return nil
	}
	ctx, cancel := endWith(s.ctx, changed, s.disks.queue.full)
	defer cancel()
	if s.flow.slice > 0 { // The guest is throttled, and may run only for its time slice.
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
		_ = wait.Sleep(ctx, time.Until(s.clock.End()))
	}
	return s.ctx.Err()
}

// awaitIdle reports whether all vCPUs become idle before the epoch ends. A pause then costs the guest nothing.
func (s *stream) awaitIdle(ctx context.Context) bool {
	interval := wait.Backoff{Min: 100 * time.Microsecond, Max: 2 * time.Millisecond}
	for !s.vcpus.idle() {
		left := time.Until(s.clock.End())
		if left <= 0 || ctx.Err() != nil {
			return false
		}
		wait.Precisely(min(interval.Next(), left))
	}
	return true
}
