package core

import (
	"fmt"
	"slices"
	"time"
)

// separateAgain is for how long a replica stays where it is after a better host has refused it, even
// beside others of its group. Each move leaves the guest without a replica for as long as a first
// copy takes.
const separateAgain = 10 * time.Minute

// nearness is how close a host for a guest's replica is to others of its anti-affinity group.
type nearness int

const (
	apart    nearness = iota
	later             // another's replica is there: a second failure may bring them together
	together          // the death of the guest's host would
)

// seat is a place of a group's guests: all that run on primary, all that have their replica
// on backup, or all that have both. With neither it is the group's guests between two replicas.
type seat struct{ group, primary, backup string }

// groups are the names of the guests on each seat.
type groups map[seat][]string

func (d *decider) grouped() groups {
	if d.groups == nil {
		d.groups = groupsOf(d.state, d.view.Now)
	}
	return d.groups
}

func groupsOf(s State, now time.Time) groups {
	g := groups{}
	for _, p := range s.Protections {
		g.add(p, now)
	}
	return g
}

func (g groups) add(p Protection, now time.Time) {
	if p.AntiAffinity == "" || p.Phase == Off {
		return
	}
	take := func(primary, backup string) {
		s := seat{p.AntiAffinity, primary, backup}
		g[s] = append(g[s], p.Domain)
	}
	take(p.Primary, "")
	if p.Backup != "" {
		take("", p.Backup)
		take(p.Primary, p.Backup)
	}
	if p.Phase == Syncing || p.Phase == Recovering || p.Phase == Solo && within(backoff, p.Since, now) {
		take("", "")
	}
}

// other is the first by name on a seat beside the guest itself.
func (g groups) other(p Protection, primary, backup string) (name string) {
	for _, n := range g[seat{p.AntiAffinity, primary, backup}] {
		if n != p.Domain && (name == "" || n < name) {
			name = n
		}
	}
	return name
}

// near says how close node is as a host for the replica of p, and to which other guest.
// Should p's host die, whoever runs on node is there, and who has the same two hosts as p
// comes there, too.
func (g groups) near(p Protection, node string) (nearness, string) {
	if p.AntiAffinity == "" || node == "" {
		return apart, ""
	}
	if other := g.other(p, node, ""); other != "" {
		return together, other
	}
	if other := g.other(p, p.Primary, node); other != "" {
		return together, other
	}
	if other := g.other(p, "", node); other != "" {
		return later, other
	}
	return apart, ""
}

// describe is what Protection.Together should be. It stays as it is while p has no replica yet.
func (g groups) describe(p Protection) string {
	switch {
	case p.Phase == Syncing || p.Phase == Recovering:
		return p.Together
	case p.AntiAffinity == "" || p.Phase == Lost || p.Phase == Off:
		return ""
	}
	if other := g.other(p, p.Primary, ""); other != "" {
		return fmt.Sprintf("%s of its group %s runs on %s, too", other, p.AntiAffinity, p.Primary)
	}
	if how, other := g.near(p, p.Backup); how == together {
		return fmt.Sprintf("should %s fail, it would run on %s with %s of its group %s", p.Primary, p.Backup, other, p.AntiAffinity)
	}
	return ""
}

// needsAttention says that a decision about the group of p is due, or an event.
func (g groups) needsAttention(p Protection) bool {
	how, _ := g.near(p, p.Backup)
	return p.Phase == Protected && how == together || g.describe(p) != p.Together
}

// turnedDown says that a better host has refused the replica of p, or failed, a short while ago.
func (p Protection) turnedDown(now time.Time) bool {
	return within(separateAgain, p.TurnedDownAt, now)
}

// shouldSeparate says that one failure would bring p onto one host with another guest of its
// group, and that a better host can take its replica at once.
func (d *decider) shouldSeparate(p Protection) bool {
	how, _ := d.groups.near(p, p.Backup)
	if how != together || p.turnedDown(d.view.Now) || !d.view.alive(p.Primary) {
		return false
	}
	better := func(node string) bool { how, _ := d.groups.near(p, node); return how != together }
	if !slices.ContainsFunc(d.placement.nodes, func(n string) bool { return better(n) && d.placement.whyNot(p, n) == "" }) {
		return false // no host need be asked
	}
	where, ok := d.placement.best(p)
	return ok && better(where)
}

// separate takes the replica of p from its host, so that the next decision gives it to a better
// one. Only one guest of a group is without a replica for that at a time.
func (d *decider) separate(p Protection) decision {
	if d.groups.other(p, "", "") != "" {
		return decision{why: d.protectedReason(p), separating: true}
	}
	where, _ := d.placement.choose(p)
	between := seat{group: p.AntiAffinity}
	d.groups[between] = append(d.groups[between], p.Domain)
	_, other := d.groups.near(p, p.Backup)
	return propose(p, Command{Kind: GoSolo, Cause: fmt.Sprintf("moving the replica to %s, because a failover to %s would put the guest next to %s of anti-affinity group %s", where, p.Backup, other, p.AntiAffinity)})
}

// reportTogether returns the event for a guest that has come together with another one of its group, or apart again; else no command.
func (d *decider) reportTogether(p Protection) Command {
	switch now := d.groups.describe(p); now {
	case p.Together:
		return Command{}
	case "":
		return propose(p, Command{Kind: Apart}).Command
	default:
		return propose(p, Command{Kind: Together, Cause: now}).Command
	}
}
