package sim

import (
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// backup carries out protocol.Follow and protocol.TakeOver on a simulated host, as
// package replica does on a real one (protocol.Receiver and protocol.Restorer).
type backup struct {
	a        *agent
	t        *task // of the primary's connection
	vm       int
	gen      uint64
	index    int // of the primary's state
	stream   *stream
	inbox    []*frame
	listed   bool // in the agent's table
	settled  bool // taken over or discarded: once
	restores *task
	promotes bool // its disks are in host.disks
	runs     bool // the guest does, from this replica

	stalledAt    time.Duration // when its guest stops waiting for the flush; 0 if it never does
	flushExcuses bool          // its flush is slow, and the guest has not been handed over
	tried        bool          // the guest counts as booted, although the boot has failed

	replica   replica
	committed time.Time     // the time of its last commit
	lastFlush time.Duration // how long the last flush before a move took
	seeded    int           // the progress of its seed
}

// replica is a whole checkpoint, and what has arrived of the next.
type replica struct {
	epoch  uint64 // 0: none is committed
	branch int
	count  uint64
	mem    [pages]uint64
	frozen bool

	staged [pages]uint64
	has    [pages]bool
	last   *frame // of the checkpoint that has arrived

	late *frame // mutant AckBeforeApply: acknowledged, not applied
}

func newBackup(a *agent, f *frame) {
	b := &backup{a: a, vm: f.s.session.j.vm, gen: f.gen, index: f.index, stream: f.s}
	f.s.backup = b
	a.p.run(func(t *task) {
		b.t = t
		refused, err := protocol.Receive(a.p.name, b.brings(), b)
		if !b.listed {
			why := "not wanted here"
			if refused == protocol.Admitted {
				why = err.Error()
			}
			b.stream.write(frame{to: 0, kind: refuse, why: why})
			b.stream.close(1)
		}
	})
}

func (b *backup) brings() protocol.Replica {
	return protocol.Replica{Domain: domains[b.vm], UUID: domains[b.vm], Generation: b.gen}
}

func (b *backup) wake() { b.t.wake() }

func (b *backup) read(f *frame) {
	b.inbox = append(b.inbox, f)
	b.wake()
}

// CatchUp waits until this node's state is as new as the primary's.
func (b *backup) CatchUp() (core.State, error) {
	if !b.t.wait(catchUpTimeout, func() bool { return b.a.p.raft.state.index >= b.index }) {
		return core.State{}, errors.New("lost touch with the managers")
	}
	return b.a.p.raft.state.s, nil
}

// Prepare starts the standby.
func (b *backup) Prepare() error {
	a := b.a
	if a.p.full > 0 {
		return errors.New("no memory")
	}
	if err := b.t.callLibvirt(helloTimeout); err != nil {
		return err
	}
	ended := func() bool { return a.adopted && (a.jobs[b.vm] == nil || a.jobs[b.vm].over) }
	if !b.t.wait(settleTimeout, ended) {
		return errors.New("an earlier part in the protection has not ended")
	}
	if old := a.backups[b.vm]; old != nil && old.gen < b.gen {
		old.discard()
	}
	b.t.pause(5*time.Millisecond, 60*time.Millisecond)
	switch {
	case a.p.copies[b.vm] != nil:
		return errors.New("a domain of that name runs here")
	case a.backups[b.vm] != nil:
		return errors.New("there is a replica already")
	}
	a.backups[b.vm], b.listed = b, true
	a.p.disks[b.vm].promoted = false
	b.stream.write(frame{to: 0, kind: accept})
	return nil
}

var errHungUp = errors.New("the primary hung up")

// Receive stages the pieces of a checkpoint.
func (b *backup) Receive() (uint64, error) {
	r := &b.replica
	for {
		b.t.wait(0, func() bool { return len(b.inbox) > 0 })
		f := b.inbox[0]
		b.inbox = b.inbox[1:]
		switch f.kind {
		case precopy:
			r.mem = f.mem
		case part, whole:
			for i := range pages {
				if f.has[i] {
					r.staged[i], r.has[i] = f.mem[i], true
					if b.a.p.w.mutant == ApplyUnstaged {
						r.mem[i] = f.mem[i]
					}
				}
			}
			if f.kind == whole {
				r.last = f
				return f.epoch, nil
			}
		case shut, unheard: // the replica stays until the cluster has decided
			return 0, errHungUp
		}
	}
}

// Commit applies the checkpoint whole, unless the guest was restored meanwhile.
func (b *backup) Commit(uint64) error {
	r, w := &b.replica, b.a.p.w
	if r.frozen && w.mutant != StaleCommits {
		return errors.New("stale generation")
	}
	if w.mutant != AckBeforeApply {
		b.apply(r.last)
		return nil
	}
	b.applyLate()
	r.late = r.last
	b.a.p.run(func(t *task) {
		t.pause(time.Millisecond, 100*time.Millisecond)
		b.applyLate()
	})
	return nil
}

// Acknowledge tells the primary.
func (b *backup) Acknowledge(epoch uint64) error {
	b.stream.write(frame{to: 0, kind: commit, epoch: epoch})
	return nil
}

func (b *backup) apply(f *frame) {
	r := &b.replica
	for i := range pages {
		if r.has[i] {
			r.mem[i], r.has[i] = r.staged[i], false
		}
	}
	r.epoch, r.branch, r.count, b.committed = f.epoch, f.branch, f.count, b.a.p.wallClock()
	at := &b.a.p.w.vms[b.vm].branches[f.branch]
	at.committed = max(at.committed, f.count)
	b.a.p.w.checkWhole(b)
}

func (b *backup) applyLate() {
	if b.replica.late != nil && !b.replica.frozen {
		b.apply(b.replica.late)
		b.replica.late = nil
	}
}

// discard ends the standby and frees the replica.
func (b *backup) discard() {
	if b.settled {
		return
	}
	b.settled, b.replica.frozen = true, true
	b.keepDisks(false)
	b.drop()
	b.stream.close(1)
	b.a.p.w.checkDoom()
}

func (b *backup) drop() {
	if b.a.backups[b.vm] == b {
		b.a.backups[b.vm] = nil
	}
}

// takeOver restores the guest here: the cluster has made this node its primary. The replica is frozen:
// what comes from the old primary is refused from now on.
func (b *backup) takeOver(o *core.Protection) {
	if b.settled {
		return
	}
	b.settled, b.replica.frozen = true, true
	p := b.a.p
	p.run(func(t *task) {
		b.restores = t
		c := protocol.Restore(*o, b)
		if c.Kind == core.Restored {
			b.runs = true
			newJob(b.a, b.vm, o, false, &c)
			if now := b.a.seen.p[b.vm]; now != o {
				b.a.jobs[b.vm].update(now)
			}
			t.pause(time.Millisecond, 30*time.Millisecond) // libvirt makes it an ordinary domain
		} else {
			if !b.tried {
				b.a.failed[b.vm] = b.brings()
				b.promotes = b.promotes && !o.Recovery().BootsReplica() // Only a failed boot demotes the disks.
			}
			b.keepDisks(false)
			p.propose(c, func(outcome) {})
		}
		b.drop()
		if p.w.mutant != StaleCommits {
			b.stream.close(1)
		}
		p.w.checkDoom()
	})
}

// Restore lets the guest run, behind the gate if it needs one.
func (b *backup) Restore(o core.Protection) (string, error) {
	b.restores.reach(Flushing)
	if err := b.awaitLibvirt(o); err != nil {
		return "", err
	}
	b.startPromotion(o)
	b.restores.pause(20*time.Millisecond, 80*time.Millisecond)
	b.awaitDisk(o)
	if err := b.confirm(o); err != nil {
		return "", err
	}
	if err := b.restores.reachWithin(Loaded, restoreTimeout); err != nil {
		return "", err
	}
	p, r, g := b.a.p, &b.replica, b.a.p.w.vms[b.vm]
	if o.Recovery().BootsReplica() {
		if err := b.restores.callLibvirt(restoreTimeout); err != nil {
			b.tried = p.w.mutant == ConfirmsWithoutLibvirt
			return "", err
		}
	}
	b.restores.resumeSlowly(g)
	// Like Standby.activate, this takes a QEMU that has read the guest's state and then hangs for one that runs.
	hung := b.restores.reachWithin(Resumed, restoreTimeout)
	if hung != nil && o.Recovery().BootsReplica() {
		return "", hung
	}
	if r.epoch == 0 || p.copies[b.vm] != nil || p.full > 0 || p.unfit > 0 && o.Mode == core.ModeRestart {
		return "", errors.New("the guest could not be restored")
	}
	if o.BootsSpare(p.name) {
		g.fromDisks(p.host, o)
		return o.BootedSpare(), nil
	}
	p.note("restores %s from checkpoint %d of generation %d", domains[b.vm], r.epoch, b.gen)
	p.w.checkRestore(g, b, o.Generation)
	g.restore(p.host, r)
	if hung != nil {
		p.w.progress.hang(p.copies[b.vm])
	}
	if p.w.leased(o) { // before its taps come up
		c := p.copies[b.vm]
		c.tap.gate = true
		c.setGate(p.host.moment(p.leaseOf(b.vm)))
	}
	return "restored", nil
}

// End ends the standby.
func (b *backup) End() error {
	if b.tried {
		return errNoLibvirt
	}
	return nil
}

// awaitLibvirt mirrors the function of that name in package replica.
func (b *backup) awaitLibvirt(o core.Protection) error {
	p := b.a.p
	if !o.Recovery().BootsReplica() || o.FormerPaused || p.w.mutant == ConfirmsWithoutLibvirt {
		return nil
	}
	for end := p.w.now + bootTimeout; b.restores.callLibvirt(end-p.w.now) != nil; b.restores.wait(libvirtPoll, nil) {
		if p.w.now >= end || !protocol.TakesOver(p.name, b.State().Protections[o.Domain], b.brings()) {
			return errNoLibvirt
		}
	}
	return nil
}

// standbysDie: they hang on their agent.
func (h *host) standbysDie(p *process) {
	for i, b := range p.agent.backups {
		if b != nil && !b.runs {
			b.keepDisks(true)
			b.settled = true
			p.agent.backups[i] = nil
		}
	}
	h.w.checkDoom()
}
