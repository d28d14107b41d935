package core

import (
	"maps"
	"slices"
	"time"
)

// scale adds at most one decision for each scale group.
func (d *decider) scale() {
	for _, name := range slices.Sorted(maps.Keys(d.state.ScaleGroups)) {
		if c, ok := d.scaleGroup(d.state.ScaleGroups[name]); ok {
			c.Domain, c.Generation = name, d.state.ScaleGroups[name].Version
			d.out = append(d.out, c)
		}
	}
}

// scaleGroup returns the next command for a group, if any. In order of priority, it gives up a lost member,
// redistributes the slots, ends a drain that has timed out, or autoscales.
func (d *decider) scaleGroup(g ScaleGroup) (Command, bool) {
	now := d.view.Now
	for i, m := range g.Members {
		if m.Phase == MemberOff {
			continue
		}
		if why := d.memberGone(m); why != "" {
			step := &ScaleStep{Member: i, Phase: MemberOff, Missing: true}
			return Command{Kind: ScaleLost, Cause: why, Scale: step}, true
		}
	}
	if g.whyNotSplit() == "" && !now.Before(g.Watched()) && !d.justRestored(g) {
		return Command{Kind: ScaleSplit, Cause: g.Reason, Scale: &ScaleStep{}}, true
	}
	overdue := !g.Deadline.IsZero() && !now.Before(g.Deadline)
	for i, m := range g.Members {
		if m.Draining && m.Leaving && overdue && g.settled() {
			const cause = "the timeout for draining its old flows has expired"
			return Command{Kind: ScaleDrained, Cause: cause, Scale: &ScaleStep{Member: i}}, true
		}
	}
	return g.autoscale(d.view.Now)
}

// justRestored reports whether a member that would lose slots is failing over, or has just done so. Its new host does
// not know its most recent flows yet.
func (d *decider) justRestored(g ScaleGroup) bool {
	for slot, owner := range g.targetSlots() {
		m := g.Members[g.Slots[slot]]
		p, ok := d.state.Protections[m.Domain]
		if g.Slots[slot] == owner || !ok || p.UUID != m.UUID {
			continue
		}
		if p.Phase == Recovering || d.host(p.Primary).dead || slices.ContainsFunc(d.state.Events, func(e Event) bool {
			return e.Kind == Restored && e.Domain == m.Domain && d.view.Now.Sub(e.Time) < min(g.Watch, scaleWarmUp)
		}) {
			return true
		}
	}
	return false
}

// scaleCooldown is how long autoscaling pauses after a change, so that the load can be measured again.
const scaleCooldown = time.Minute

// autoscale grows the group if any active member is overloaded, and shrinks it if all of them are idle.
func (g ScaleGroup) autoscale(now time.Time) (Command, bool) {
	if g.Most == 0 || !g.stable() || now.Sub(g.Since) < scaleCooldown {
		return Command{}, false
	}
	idle := 0
	for _, i := range g.Serve {
		m := g.Members[i]
		if m.Load == MemberBusy && len(g.Serve) < g.Most {
			return Command{Kind: ScaleGrow, Cause: m.Domain + " is overloaded", Scale: &ScaleStep{}}, true
		}
		if m.Load == MemberIdle {
			idle++
		}
	}
	if idle == len(g.Serve) && idle > g.Least {
		return Command{Kind: ScaleShrink, Cause: "its members are mostly idle", Scale: &ScaleStep{}}, true
	}
	return Command{}, false
}

// memberGone says why a member must be given up, or returns "". An unprotected member is given up when its host has
// been unreachable for LostAfter, like a guest without a replica.
func (d *decider) memberGone(m ScaleMember) string {
	if p, ok := d.state.Protections[m.Domain]; ok && p.UUID == m.UUID {
		if p.Phase == Lost {
			return m.Domain + " is lost: " + p.Reason
		}
		return ""
	}
	node := d.state.MemberNode(m)
	if f := d.host(node); f.dead && d.view.HostSilence(node) >= LostAfter {
		return f.cause
	}
	return ""
}
