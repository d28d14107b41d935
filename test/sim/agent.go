package sim

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// agent makes its host match the agreed state: it mirrors hamgr/agent agent.go.
type agent struct {
	p        *process
	jobs     [maxVMs]*job
	backups  [maxVMs]*backup
	failed   [maxVMs]protocol.Replica // whose restores have failed before the guest ran
	accepted []*stream
	runs     bool   // it has begun
	seen     *state // the last state that reconcile went through
	adopted  bool   // it has looked at what an earlier one left
	stale    bool   // a copy could not be ended without libvirt
	pending  bool   // a reconcile is due at once
	gated    bool   // the gates' timer runs
}

// start registers the process; the agent begins when its registration has come back.
func (a *agent) start(p *process) {
	a.p = p
	a.adopted = p.inc == 1 // there was no earlier one
	a.seen = p.raft.state
	if p.inc > 1 {
		libvirt := 50 * time.Millisecond
		if p.w.chance(150) { // it takes its time
			libvirt = 2 * time.Second
		}
		p.timer(p.w.between(5*time.Millisecond, libvirt), a.recover)
	}
}

// recover frees the guests that an earlier process left in the middle of a checkpoint; that
// takes no leave of anybody, it opens no output. Then the cluster is told.
func (a *agent) recover() {
	if a.p.hangs(Registered) || !a.p.hasLibvirt() {
		a.p.timer(reconcileEvery, a.recover)
		return
	}
	for _, c := range a.p.copies {
		if c != nil {
			c.resume()
		}
	}
	a.p.register()
}

// register mirrors hamgr/cluster join.go.
func (p *process) register() {
	p.registering = true
	c := core.Command{Kind: core.RegisterNode, Node: &core.Node{
		Name: p.name, ID: p.name, Addr: p.name, RunID: p.boot, Started: p.incarnation, Witness: p.isWitness()}}
	p.propose(c, func(outcome) {
		p.asked, p.registering = true, false
		p.timer(registerAgain, p.stayRegistered)
	})
}

// stayRegistered registers again where the cluster takes an earlier process for this one.
func (p *process) stayRegistered() {
	if p.asked && !p.registering && p.raft.state.s.Nodes[p.name].RunID != p.boot {
		p.register()
	}
}

// changed is called after each change of this node's state (cluster Watch).
func (p *process) changed() {
	if !p.caughtUp {
		p.caughtUp = p.raft.state.s.Nodes[p.name].RunID == p.boot
	}
	if p.caughtUp {
		p.stayRegistered()
		if a := &p.agent; !a.runs {
			a.runs = true
			p.timer(reconcileEvery, a.look)
		}
		p.agent.poke()
	}
	p.manager.poke()
}

// listens: for primaries, once it has seen to what was left here.
func (a *agent) listens() bool { return a.runs && a.adopted }

func (a *agent) poke() {
	if !a.pending {
		a.pending = true
		a.p.soon(func() {
			a.pending = false
			a.reconcile()
		})
	}
	for _, s := range a.accepted {
		if s.backup != nil {
			s.backup.wake()
		}
	}
}

// look is the agent's periodic check for local changes.
func (a *agent) look() {
	a.p.timer(reconcileEvery, a.look)
	a.tellBooted()
	a.p.reportParts()
	for _, b := range a.backups {
		if b != nil && !b.settled {
			b.sendSeed()
		}
	}
	a.reconcile()
}

func (a *agent) read(f *frame) {
	s := f.s
	switch {
	case f.kind == hello:
		a.accepted = append(a.accepted, s)
		newBackup(a, f)
	case f.to == 0 && s.session != nil && s.session.stream == s:
		s.session.read(f)
	case f.to == 1 && s.backup != nil:
		s.backup.read(f)
	}
}

func (a *agent) reconcile() {
	st := a.p.raft.state
	a.p.w.checkView(a.p, st)
	adopt := !a.adopted
	a.adopted, a.seen = true, st
	if adopt || a.stale && a.p.hasLibvirt() {
		a.stale = false
		for name, left := range protocol.Leftovers(a.p.name, st.s) {
			a.settle(vmOf(name), left)
		}
	}
	for i := range a.p.w.vms {
		a.findSpare(i, st.p[i])
		p, b, j := st.p[i], a.backups[i], a.jobs[i]
		here := p != nil && protocol.Has(a.p.name, *p)
		switch {
		case here && b != nil && protocol.TakesOver(a.p.name, *p, b.brings()):
			b.takeOver(p)
		case here && b != nil && b.settled: // The guest is being restored.
		case p != nil && (j == nil || j.over) && protocol.Begins(a.p.name, *p, adopt):
			newJob(a, i, p, adopt, nil)
		case j != nil:
			j.update(p)
		}
		if j := a.jobs[i]; j != nil && j.over {
			a.jobs[i] = nil
		}
		if b := a.backups[i]; b != nil {
			var now core.Protection
			if p != nil {
				now = *p
			}
			if protocol.Obsolete(a.p.name, b.brings(), now, p != nil) {
				b.discard()
			}
		}
	}
}

// tellBooted mirrors what hamgr/agent copies.go does for guests that have ended with this host.
func (a *agent) tellBooted() {
	for i, p := range a.p.raft.state.p {
		a.tellSpare(i)
		a.p.reportRelease(i)
		if p != nil && p.Primary == a.p.name && p.Phase != core.Recovering {
			a.p.completeFlush(i, a.p.raft.state.s.Protections[p.Domain])
		}
		if p != nil && p.Primary == a.p.name && a.p.endedWithHost(i) && protocol.CareOf(a.p.name, p.Domain, a.p.raft.state.s, protocol.Local{UUID: p.UUID, Booted: true}).Tell == core.HostBooted {
			a.p.ask(core.Command{Kind: core.HostBooted, Domain: p.Domain, Generation: p.Generation}, func(outcome) {})
		}
	}
}

func (h *host) endedWithHost(vm int) bool { return h.copies[vm] == nil && h.ran[vm] != h.boots }

// settle sees to a copy that an earlier process has left. What stands before its network says that it
// was protected here.
func (a *agent) settle(i int, left protocol.Leftover) {
	c := a.p.copies[i]
	if c == nil || a.jobs[i] != nil && !a.jobs[i].over || !c.tap.cut && !c.tap.gate {
		return
	}
	switch left.Duty {
	case protocol.Release:
		c.clear()
	case protocol.Fence:
		a.p.note("ends a stale copy of %s", domains[i])
		a.p.w.checkEnds(c)
		c.die()
	}
}

// gates has the kernel close the gates of this host when its lease ends.
func (a *agent) gates() {
	if !a.gated {
		a.gated = true
		a.p.timer(leaseEvery, a.extendLeases)
	}
}

func (a *agent) extendLeases() {
	a.gated = false
	until := a.p.host.moment(a.p.leaseEnd())
	for i, j := range a.jobs {
		if j == nil {
			continue
		}
		if j.extendBypass(); !j.output.gate {
			continue
		}
		a.gates()
		c := a.p.copies[i]
		switch {
		case c == nil || !c.tap.gate:
		case j.hasLease():
			c.setGate(until)
		default:
			c.setGate(0)
		}
	}
}

func (j *job) hasLease() bool {
	return protocol.MayExtend(j.a.p.name, j.order) && protocol.MayKeep(*j.order, j.started) && j.silenced != j.order.Generation
}

// setGate is the gate's Extend; the time of a lease that never was is long past.
func (c *copy) setGate(until time.Duration) {
	if c.tap.cut {
		return // an abandoned gate stays closed
	}
	c.tap.until = until
	c.tap.stays = c.host.w.mutant == LeaseUnfenced && until > c.host.w.now
}

func (p *process) note(format string, args ...any) {
	if p.w.say != nil {
		p.w.tell(p.name, format, args...)
	}
}
