package sim

import (
	"cmp"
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
		t.wait(cmp.Or(p.w.schedule.Rack.Flush, 5*time.Millisecond), nil)
		t.reach(Sealed)
		for p.degraded.stalled > 0 {
			t.wait(shortest, nil)
		}
		if d.promoted || d.replica == flushed { // Otherwise a later replica has replaced them.
			d.cached, d.promoted = false, true
		}
	})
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
	if o.Mode != core.ModeRestart && !o.BootsSpare(o.Primary) {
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
