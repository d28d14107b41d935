package core

import (
	"fmt"
	"slices"
	"time"
)

// Guests in one anti-affinity group should not run on the same host, even after a failover. This file rates backup
// hosts by that goal, moves replicas that violate it, and reports guests that have ended up together.

// separationRetry is how long a replica stays next to others of its anti-affinity group after a better host has refused
// it. Every attempt to move it leaves the guest unprotected for the duration of an initial sync.
const separationRetry = 10 * time.Minute

// proximity says how many failures would put a guest on one host with another guest of its anti-affinity group, given a
// choice of backup host. Lower values are better.
type proximity int

const (
	separated        proximity = iota
	afterTwoFailures           // the backup host also holds the other guest's replica
	afterOneFailure            // a failure of the guest's primary is enough
)

// groupKey selects the guests of an anti-affinity group that have the given primary, the given backup host, or both.
// With neither, it selects the guests that are currently waiting for a new replica.
type groupKey struct{ group, primary, backup string }

// groups indexes the names of the guests in anti-affinity groups.
type groups map[groupKey][]string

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

// remove undoes add, and what separate has recorded.
func (g groups) remove(p Protection) {
	if p.AntiAffinity == "" {
		return
	}
	for _, hosts := range [][2]string{{p.Primary, ""}, {"", p.Backup}, {p.Primary, p.Backup}, {}} {
		key := groupKey{p.AntiAffinity, hosts[0], hosts[1]}
		g[key] = slices.DeleteFunc(g[key], func(name string) bool { return name == p.Domain })
	}
}

func (g groups) add(p Protection, now time.Time) {
	if p.AntiAffinity == "" || p.Phase == Off {
		return
	}
	take := func(primary, backup string) {
		s := groupKey{p.AntiAffinity, primary, backup}
		g[s] = append(g[s], p.Domain)
	}
	take(p.Primary, "")
	if p.Backup != "" {
		take("", p.Backup)
		take(p.Primary, p.Backup)
	}
	if p.Phase == Syncing || p.Phase == Recovering || p.Phase == Solo && within(refusalBackoff, p.Since, now) {
		take("", "")
	}
}

// other returns the alphabetically first other guest of p's group under the given hosts, or "" if there is none.
func (g groups) other(p Protection, primary, backup string) (name string) {
	for _, n := range g[groupKey{p.AntiAffinity, primary, backup}] {
		if n != p.Domain && (name == "" || n < name) {
			name = n
		}
	}
	return name
}

// near returns the proximity of node as p's backup host, and the guest that causes it. If p's primary failed, p would
// join the guests that run on node, and those that have the same primary and backup host as p.
func (g groups) near(p Protection, node string) (proximity, string) {
	if p.AntiAffinity == "" || node == "" {
		return separated, ""
	}
	if other := g.other(p, node, ""); other != "" {
		return afterOneFailure, other
	}
	if other := g.other(p, p.Primary, node); other != "" {
		return afterOneFailure, other
	}
	if other := g.other(p, "", node); other != "" {
		return afterTwoFailures, other
	}
	return separated, ""
}

// describe returns the value that Protection.Together should have. It stays unchanged while p is between replicas.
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
	if how, other := g.near(p, p.Backup); how == afterOneFailure {
		return fmt.Sprintf("should %s fail, it would run on %s with %s of its group %s",
			p.Primary, p.Backup, other, p.AntiAffinity)
	}
	return ""
}

// needsAttention reports whether p may need a new backup host or an event because of its group.
func (g groups) needsAttention(p Protection) bool {
	how, _ := g.near(p, p.Backup)
	return p.Phase == Protected && how == afterOneFailure || g.describe(p) != p.Together
}

// turnedDown reports whether a better backup host has recently refused p or failed.
func (p Protection) turnedDown(now time.Time) bool {
	return within(separationRetry, p.TurnedDownAt, now)
}

// shouldSeparate reports whether a single failure would put p on one host with another guest of its group, and a better
// host can take its replica now.
func (d *decider) shouldSeparate(p Protection) bool {
	how, _ := d.groups.near(p, p.Backup)
	if how != afterOneFailure || p.turnedDown(d.view.Now) || !d.view.alive(p.Primary) {
		return false
	}
	better := func(node string) bool {
		how, _ := d.groups.near(p, node)
		return how != afterOneFailure
	}
	candidate := func(node string) bool { return better(node) && d.placement.whyNot(p, node) == "" }
	if !slices.ContainsFunc(d.placement.nodes, candidate) {
		return false // without asking any host
	}
	where, ok := d.placement.best(p)
	return ok && better(where)
}

// separate drops p's replica, so that the next decision can assign a better backup host. It waits while another guest
// of the group is between replicas.
func (d *decider) separate(p Protection) decision {
	if d.groups.other(p, "", "") != "" {
		return decision{why: d.protectedReason(p), separating: true}
	}
	where, _ := d.placement.choose(p)
	between := groupKey{group: p.AntiAffinity}
	d.groups[between] = append(d.groups[between], p.Domain)
	_, other := d.groups.near(p, p.Backup)
	cause := fmt.Sprintf("moving the replica to %s, because a failover to %s would put the guest next to %s of "+
		"anti-affinity group %s", where, p.Backup, other, p.AntiAffinity)
	return propose(p, Command{Kind: GoSolo, Cause: cause})
}

// reportTogether returns the command that updates Protection.Together, or a zero Command if it is up to date.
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
