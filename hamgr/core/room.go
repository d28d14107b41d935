package core

import (
	"fmt"
	"maps"
	"slices"
)

// Shortage is a lack of N+1 capacity. If Node failed, Guests would keep running, but no host would have the memory or
// the disk space for their new replicas.
type Shortage struct {
	Node   string   `json:"node"`
	Guests []string `json:"guests"`
	Memory uint64   `json:"memory_bytes"` // the total of Guests
	// Unfit names a host that has enough memory, but lacks disk space for one of the guests or cannot run it, and says
	// why.
	Unfit string `json:"unfit,omitempty"`
	// FailedPart means that the reason in Unfit is a failed part, so the remedy is a repair and not more capacity.
	FailedPart bool `json:"failed_part,omitempty"`
}

// Shortages simulates the failure of each host, and places the new replicas as Decide would.
//
// It ignores the cases in which more capacity would not help: clusters with fewer than three usable hosts, and guests
// with a pinned backup host.
func Shortages(s State, v View) []Shortage {
	v.Unfit = nil
	return shortages(s, v)
}

func shortages(s State, v View) (list []Shortage) {
	hosts := slices.DeleteFunc(s.Hosts(), func(n string) bool { return !s.Nodes[n].Usable() || !v.alive(n) })
	if len(hosts) < 3 {
		return nil
	}
	affected := map[string][]Protection{} // by host: the guests that need a new replica if it fails
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		if p := s.Protections[name]; p.Backup != "" && p.Pinned == "" && (p.Mode != ModeRestart || len(p.Pools) > 0) {
			affected[p.Primary] = append(affected[p.Primary], p)
			affected[p.Backup] = append(affected[p.Backup], p)
		}
	}
	for _, dead := range hosts {
		if short := shortageAfter(s, v, dead, affected[dead]); len(short.Guests) > 0 {
			list = append(list, short)
		}
	}
	return list
}

// shortageAfter simulates the failure of one host. It assumes that every other host can run a guest, unless the view
// says otherwise.
func shortageAfter(s State, v View, dead string, guests []Protection) Shortage {
	short := Shortage{Node: dead}
	if len(guests) == 0 {
		return short
	}
	v = v.without(dead)
	asked := v
	v.Dead = func(n string) (bool, string) { return n == dead, "" }
	var pl *placement
	v.Unfit = func(p Protection, node string) (string, bool) {
		if fault, failed := s.FailedPart(p, node); failed {
			return fault.Describe(node), true
		}
		if pl.fitDisks(p, node).short {
			return "it lacks the disk space", true
		}
		why, _ := asked.unfit(p, node)
		return why, true
	}

	pl = newPlacement(s, v, groupsOf(s, v.Now))
	for _, p := range s.Protections {
		if p.Mode == ModeRestart && p.Primary == dead && p.Phase == Protected { // It boots on its backup host.
			pl.promised[p.Backup] = pl.promised[p.Backup].plus(p.memory(), 1)
		}
	}

	for _, p := range guests {
		if p.Primary == dead {
			p.Primary = p.Backup
		}
		p.Phase, p.Backup, p.Remarks = Solo, "", Remarks{}
		if _, ok := pl.choose(p); ok {
			continue
		}
		short.Guests, short.Memory = append(short.Guests, p.Domain), short.Memory+p.Memory
		for _, node := range pl.nodes {
			_, diskless := s.FailedStorage(p, node)
			if why, _ := v.unfit(p, node); why != "" && (diskless || pl.whyNot(p, node) == "") {
				short.Unfit = fmt.Sprintf("%s cannot run %s: %s", node, p.Domain, why)
				_, short.FailedPart = s.FailedPart(p, node)
			}
		}
	}

	return short
}

// NewShortages returns the shortages that a new protection would cause or make worse. p must have its primary and its
// backup host set.
func NewShortages(s State, v View, p Protection) []Shortage {
	v.Unfit = nil
	return NewShortagesOnHosts(s, v, p)
}

// NewShortagesOnHosts is like NewShortages, but does not count the memory of a host for the guests that it cannot run
// (View.Unfit).
func NewShortagesOnHosts(s State, v View, p Protection) []Shortage {
	before := shortages(s, v)
	p.Phase = Syncing
	s.Protections = with(s.Protections, p.Domain, p)
	return slices.DeleteFunc(shortages(s, v), func(now Shortage) bool {
		return slices.ContainsFunc(before, func(was Shortage) bool {
			return was.Node == now.Node && len(was.Guests) >= len(now.Guests)
		})
	})
}
