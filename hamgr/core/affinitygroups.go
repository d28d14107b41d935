package core

import (
	"slices"
	"time"
)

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

func (g groups) addAll(s State, guests []string, now time.Time) {
	for _, name := range guests {
		g.add(s.Protections[name], now)
	}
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
