package sim

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file models the seeds of disks that precede planned work, as hamgr/agent/internal/seed makes them. The decisions
// about seeds are real. Their data is not modelled; the tests of package storage cover that.

const (
	plannedEvery = 10 // one in this many random seeds draws a schedule with planned work
	seedLooks    = 2  // the number of an agent's regular looks that a seed takes
)

// sendSeed continues the seed of a replica, and reports its state if the cluster knows another one.
func (b *backup) sendSeed() {
	p := b.a.p
	o := p.raft.state.s.Protections[domains[b.vm]]
	if o.Generation != b.gen || o.Seed.Host == "" {
		b.seeded = 0
		return
	}
	to := p.w.hosts[hostOf(o.Seed.Host)]
	cut := p.w.net.cut[p.id][to.id]+p.w.net.cut[to.id][p.id] > 0
	c := core.Command{Kind: core.SeedResumed, Domain: o.Domain, Generation: b.gen, Backup: to.name}
	switch b.seeded++; {
	case to.proc == nil || to.still > 0 || cut:
		b.seeded, c.Kind, c.Cause = 0, core.SeedFailed, "it is unreachable"
	case b.seeded >= seedLooks:
		c.Kind = core.Seeded
	}
	if o.Seed.Ready != (c.Kind == core.Seeded) || o.Seed.Problem != c.Cause {
		p.ask(c, func(outcome) {})
	}
}

// checkSeed checks that a drain gives up a replica only after a seed, and that the host of that replica keeps it until the
// guest has another one. A guest with a pinned backup host has no host to seed.
func (w *World) checkSeed(g *vm, was, is *core.Protection, now *state) {
	if !w.schedule.Planned || was == nil || is == nil {
		return
	}
	if is.Seed.Ready && g.seededIn != is.Generation {
		g.seededIn = is.Generation
		w.stats.Seeds++
	}
	drains := now.order.Kind == core.GoSolo && strings.HasSuffix(now.order.Cause, "is drained") && was.Pinned == ""
	if was.Phase == core.Protected && was.Disks && (drains || now.order.Kind == core.MoveTo) {
		if g.seededIn != was.Generation && !w.schedule.VMs[g.id].Accepts.NoReplica {
			w.harmed("harm", "%s gives up its replica on %s before its disks are seeded", is.Domain, was.Backup)
		}
		g.givenUp = &protocol.Copy{Domain: is.Domain, UUID: is.UUID, DiskCopy: core.DiskCopy{
			Host: was.Backup, Role: core.RoleReplica, State: core.CopyOutdated,
			Position: core.Position{Generation: was.Generation, Epoch: 1},
		}}
	}
	if is.Phase == core.Protected {
		g.givenUp = nil
	}
	if g.givenUp != nil && protocol.DisksStay(*g.givenUp, now.s) != protocol.Always {
		w.harmed("harm", "%s may delete the only second copy of %s", g.givenUp.Host, is.Domain)
	}
}
