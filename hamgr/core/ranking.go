package core

import (
	"cmp"
	"iter"
	"slices"
)

// This file orders the hosts that could take a guest's replica. Most hosts differ only in their number of replicas, so
// they are examined in that order, and the search ends at the first one that has no drawback. The cost of a choice then
// does not grow with the cluster.

// rank is what speaks for and against a host as the backup host of one guest.
type rank struct {
	host     string
	handicap int
	near     proximity
	fit      diskFit
	replicas int
}

func (pl *placement) rank(p *Protection, host string) rank {
	near, _ := pl.groups.near(*p, host)
	return rank{host, pl.handicap(*p, host), near, pl.fitDisks(*p, host), pl.replicas[host]}
}

// compare puts the host first to which p is to move, then the one with healthier parts, then one that is apart from p's
// group, then the one that has most of its disks, then its preferred host, then the one that has its storage pools, then
// the one with fewer replicas.
func (a rank) compare(p *Protection, b rank) int {
	prefers := func(host string) int { return first(host, a.host, b.host) }
	return cmp.Or(prefers(p.Destination), cmp.Compare(a.handicap, b.handicap), cmp.Compare(a.near, b.near),
		prefers(p.Keeper), prefers(p.Seed.Host), prefers(p.Unfinished), prefers(p.Prefer),
		a.fit.compare(b.fit), cmp.Compare(a.replicas, b.replicas))
}

func (pl *placement) compare(p Protection, a, b string) int {
	return pl.rank(&p, a).compare(&p, pl.rank(&p, b))
}

// first orders two nodes so that the preferred one comes before any other.
func first(preferred, a, b string) int {
	switch {
	case a == b:
	case a == preferred:
		return -1
	case b == preferred:
		return 1
	}
	return 0
}

// favoured returns the hosts that can outrank a flawless one with fewer replicas: those that compare prefers, and those
// that need no space for the guest's disks. It may contain any other names, and repetitions.
func (pl *placement) favoured(p *Protection) []string {
	return append([]string{p.Destination, p.Keeper, p.Seed.Host, p.Unfinished, p.Prefer, p.Backup}, pl.hasSpace[p.Domain]...)
}

// flawless reports whether only a favoured host, or one with fewer replicas, can be better.
func (a rank) flawless(p *Protection) bool {
	unavoidable := 0
	if _, inDiskDir := p.Pools[""]; inDiskDir {
		unavoidable = 1
	}
	return a.handicap == 0 && a.near == separated && !a.fit.short && a.fit.outside == unavoidable
}

// candidates yields the hosts that could take the replica of p, as far as is known without asking them. The best comes
// first, and the first by name among equals. The placement must not change meanwhile.
func (pl *placement) candidates(p *Protection, except []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		var examined []rank // those that were not yielded yet, in order
		examine := func(host string) (position int, possible bool) {
			if pl.surelyLacksMemory(p, host) || slices.Contains(except, host) || pl.whyNot(*p, host) != "" {
				return 0, false
			}
			r := pl.rank(p, host)
			position, _ = slices.BinarySearchFunc(examined, r, func(a, b rank) int {
				return cmp.Or(a.compare(p, b), cmp.Compare(a.host, b.host))
			})
			examined = slices.Insert(examined, position, r)
			return position, true
		}
		yieldFirst := func(count int) bool {
			done := examined[:count]
			examined = examined[count:]
			return !slices.ContainsFunc(done, func(r rank) bool { return !yield(r.host) })
		}

		favoured := pl.favoured(p)
		for i, host := range favoured {
			if host != "" && slices.Index(favoured, host) == i {
				examine(host)
			}
		}
		for _, host := range pl.byReplicas {
			if slices.Contains(favoured, host) {
				continue
			}
			if i, possible := examine(host); possible && examined[i].flawless(p) && !yieldFirst(i+1) {
				return
			}
		}
		yieldFirst(len(examined))
	}
}

// fewerReplicas is the order of placement.byReplicas.
func (pl *placement) fewerReplicas(a, b string) int {
	return cmp.Or(cmp.Compare(pl.replicas[a], pl.replicas[b]), cmp.Compare(a, b))
}

// addReplicas changes the number of a host's replicas, and moves the host to its new place in byReplicas.
func (pl *placement) addReplicas(host string, count int) {
	pl.replicas[host] += count
	if from := slices.Index(pl.byReplicas, host); from >= 0 {
		others := slices.Delete(pl.byReplicas, from, from+1)
		to, _ := slices.BinarySearchFunc(others, host, pl.fewerReplicas)
		pl.byReplicas = slices.Insert(others, to, host)
	}
}
