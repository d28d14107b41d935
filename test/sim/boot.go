package sim

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// This file models core.ModeRestart, in which a guest's state is on its disks. After a failure, the guest boots from
// them, possibly on its previous host. No write that it has acknowledged may be missing then.

// disks is what a host keeps of a guest that no longer runs there.
type disks struct {
	replica
	left bool      // the guest was shut down to be booted elsewhere
	of   time.Time // the disks had every write at this time; zero if there are none

	cached   bool // some writes are only in the page cache
	unclean  bool // a power cut has lost those writes
	promoted bool // they were a replica, from which the guest may have run since
}

// fromDisks boots the guest from the disks of a host on which it ran. Only an operator may choose older disks while the
// newer ones are unreachable.
func (g *vm) fromDisks(h *host, o core.Protection) {
	d := &h.disks[g.id]
	hasNewest := func(x *host) bool {
		return x.up && !x.disks[g.id].of.IsZero() && g.lacks(&x.disks[g.id].replica) == ""
	}
	if why := g.lacks(&d.replica); why != "" && (!o.BootsSpare(h.name) || slices.ContainsFunc(g.w.hosts, hasNewest)) {
		g.w.harmed("I1", "%s is started on %s from disks with %s", domains[g.id], h.name, why)
	}
	d.left = false
	g.restore(h, &d.replica)
}

// keepDisks keeps the disks of a replica that ends.
func (b *backup) keepDisks(cached bool) {
	p := b.a.p
	if o := p.w.vms[b.vm].agreed(); o != nil && o.Disks && b.replica.epoch > 0 && !b.promotes {
		p.disks[b.vm] = disks{replica: b.replica, of: b.committed, cached: cached}
	}
}

// tellSpare reports to the cluster the disks from which a lost guest could be booted.
func (a *agent) tellSpare(i int) {
	p := a.p.raft.state.s.Protections[domains[i]]
	found := core.Spare{Node: a.p.name, Of: a.p.disks[i].of}
	if p.Disks && !found.Of.IsZero() && a.p.copies[i] == nil && p.LacksSpare(found) {
		a.p.ask(core.Command{
			Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &found,
		}, func(outcome) {})
	}
}

// findSpare adopts the disks that an earlier process has left, if the guest is to be booted from them.
func (a *agent) findSpare(i int, o *core.Protection) {
	d := a.p.disks[i]
	if o == nil || !o.BootsSpare(a.p.name) || o.Spare.Ran || d.of.IsZero() || a.backups[i] != nil || a.jobs[i] != nil {
		return
	}
	a.backups[i] = &backup{
		a: a, vm: i, gen: o.Generation - 1, stream: &stream{closed: [2]bool{true, true}}, replica: d.replica,
		committed: d.of,
	}
	a.backups[i].takeOver(o)
}

// reading is the time that an operator takes to read the status. By then, all hosts have reported their disks.
const reading = 5 * time.Second

// bootSpare acts as the operator, who follows hamgr's advice when the guest's last host is off.
func (w *World) bootSpare(g *vm) {
	p := w.ledger.newest().s.Protections[domains[g.id]]
	if w.schedule.Rack.planned() { // The operator waits for all hosts.
		return
	}
	if p.SpareAdvice() == "" || w.hosts[hostOf(p.Primary)].up || w.now < p.Since.Sub(epoch)+reading {
		return
	}
	c := core.Command{Kind: core.BootSpare, Domain: p.Domain, Generation: p.Generation, Backup: p.Spare.Node}
	if p.Former == p.Spare.Node {
		c.Spare = &p.Spare
	}
	w.operator(c)
}
