package core

import (
	"fmt"
	"slices"
	"time"
)

// Guests in one anti-affinity group should not run on the same host, even after a failover. This file moves the
// replicas that violate that goal.

// separationRetry is how long a replica stays next to others of its anti-affinity group after a better host has refused
// it. Every attempt to move it leaves the guest unprotected for the duration of an initial sync.
const separationRetry = 10 * time.Minute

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
		next := d.staysProtected(p)
		next.separating = true
		return next
	}
	where, _ := d.placement.choose(p)
	between := groupKey{group: p.AntiAffinity}
	d.groups[between] = append(d.groups[between], p.Domain)
	_, other := d.groups.near(p, p.Backup)
	cause := fmt.Sprintf("moving the replica to %s, because a failover to %s would put the guest next to %s of "+
		"anti-affinity group %s", where, p.Backup, other, p.AntiAffinity)
	return propose(p, Command{Kind: GoSolo, Cause: cause})
}
