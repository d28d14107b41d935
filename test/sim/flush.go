package sim

import (
	"cmp"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file models the page cache under a replica. Commits only reach that cache, and a power cut empties it.

// flush starts to seal and promote the disks that this host has of a guest.
func (p *process) flush(vm int) {
	d := &p.disks[vm]
	flushed := d.replica
	p.run(func(t *task) {
		t.wait(p.flushTime(), nil)
		t.reach(Sealed)
		for p.degraded.stalled > 0 {
			t.wait(shortest, nil)
		}
		if d.promoted || d.replica == flushed { // Otherwise a later replica has replaced them.
			d.cached, d.promoted = false, true
		}
	})
}

// flushTime returns how long a flush takes that begins now, unless the disk stalls.
func (h *host) flushTime() time.Duration {
	slow, _ := h.suffers(SlowFlush)
	return cmp.Or(slow, h.w.schedule.Rack.Flush, 5*time.Millisecond)
}

// loseCache discards the writes that had not been flushed when the host lost power.
func (h *host) loseCache() {
	for i := range h.disks {
		if d := &h.disks[i]; d.cached {
			*d = disks{replica: replica{epoch: 1}, of: epoch, unclean: true}
		}
	}
}

// startPromotion mirrors restore.startPromotion in package replica.
func (b *backup) startPromotion(o core.Protection) {
	if !o.Disks {
		return
	}
	b.keepDisks(true)
	b.promotes = true
	b.a.p.flush(b.vm)
	_, slow := b.a.p.suffers(SlowFlush)
	b.flushExcuses = slow && !o.HandedOver
	if !o.Recovery().BootsReplica() || o.FormerPaused {
		b.stalledAt = b.a.p.w.now + protocol.FlushPatience
	}
}

// confirm returns nil when the guest may run.
func (b *backup) confirm(o core.Protection) error {
	if m := b.a.p.w.mutant; m == RunsUnconfirmed || m == FailoverWithoutRaft {
		return nil
	}
	return protocol.Confirm(o, b.brings(), b)
}

// AwaitFlush waits until the flush has ended or counts as stalled.
func (b *backup) AwaitFlush() (durable bool, err error) {
	p := b.a.p
	for d := &p.disks[b.vm]; b.promotes && d.cached && p.w.mutant != ConfirmsUnflushed; {
		if b.stalledAt > 0 && p.w.now >= b.stalledAt {
			d.promoted = true
			return false, nil
		}
		if b.flushExcuses {
			p.w.vms[b.vm].awaitsFlush(b.stalledAt == 0)
		}
		b.restores.wait(shortest, nil)
	}
	return true, nil
}

// State returns the newest state that this host knows.
func (b *backup) State() core.State { return b.a.p.raft.state.s }

// Propose asks the managers once.
func (b *backup) Propose(c core.Command) error {
	b.restores.reach(Confirmed)
	return b.restores.ask(c)
}

// Pause waits between two attempts.
func (b *backup) Pause() bool {
	b.restores.wait(tryAgain, nil)
	return true
}

// completeFlush mirrors the function of that name in package takeover. It reports whether the guest may boot.
func (p *process) completeFlush(vm int, o core.Protection) bool {
	d := &p.disks[vm]
	switch {
	case !o.HasUnflushedDisks():
	case d.unclean && !o.Unflushed.Accepted:
		if c, due := o.ReportUnclean(); due {
			p.ask(c, func(outcome) {})
		}
		return false
	case d.cached:
		p.flush(vm)
	default:
		p.ask(core.Command{Kind: core.Flushed, Domain: o.Domain, Generation: o.Generation}, func(outcome) {})
	}
	return true
}

// FlushesSlowly reports whether the flush before the move was slow.
func (b *backup) FlushesSlowly() bool { return b.lastFlush >= protocol.QuickFlush }

// flushAhead is the flush of a replica that precedes a move.
type flushAhead struct{ done bool }

// mayMove reports whether a requested move may pause the guest now. Until then, checkpoints continue while the backup
// host flushes.
func (s *session) mayMove(moving bool) bool {
	p := s.j.a.p
	o := p.raft.state.s.Protections[domains[s.j.vm]]
	if !moving || !o.Disks || p.raft.state.s.MoveIsUrgent(o) || p.w.mutant == NoFlushAhead {
		s.ahead = nil
		return moving
	}
	if s.ahead == nil {
		ahead, b := &flushAhead{}, s.stream.backup
		s.ahead = ahead
		p.run(func(t *task) {
			took, err := protocol.FlushAhead(func() (time.Duration, error) { return b.flushFor(t) })
			reboots := o.Mode == core.ModeRestart && p.w.schedule.VMs[s.j.vm].Migration == 0
			if reboots && took > protocol.SlowestFlushBeforeBoot {
				err = errors.New("it would have to boot from slow disks")
			}
			if ahead.done = err == nil; err != nil {
				s.j.Tell(core.Command{Kind: core.MoveFailed, Domain: o.Domain, Generation: o.Generation, Cause: err.Error()})
			}
		})
	}
	return s.ahead.done
}

// flushFor flushes the replica at the request of the primary's task, and returns how long that took.
func (b *backup) flushFor(t *task) (time.Duration, error) {
	h := b.a.p.host
	began := h.w.now
	t.wait(h.flushTime(), nil)
	for h.degraded.stalled > 0 {
		t.wait(shortest, nil)
	}
	if b.settled {
		return 0, errors.New("the replica has ended")
	}
	b.lastFlush = h.w.now - began
	return b.lastFlush, nil
}
