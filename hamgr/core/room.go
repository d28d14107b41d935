package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Shortage is a host whose death its guests would survive, but after which some would stay without a replica for lack of memory.
type Shortage struct {
	Node   string   `json:"node"`
	Guests []string `json:"guests"`
	Memory uint64   `json:"memory_bytes"` // of these guests
}

// Shortages places new replicas as Decide would after each host's death. With fewer than three usable hosts there is never a place, and
// more memory would not help: that is no shortage. Nor is a guest with a pinned backup part of one.
func Shortages(s State, v View) (list []Shortage) {
	hosts := slices.DeleteFunc(s.Hosts(), func(n string) bool { return !s.Nodes[n].Usable() || !v.alive(n) })
	if len(hosts) < 3 {
		return nil
	}
	affected := map[string][]Protection{}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		if p := s.Protections[name]; p.Backup != "" && p.Pinned == "" && p.Mode != ModeRestart {
			affected[p.Primary], affected[p.Backup] = append(affected[p.Primary], p), append(affected[p.Backup], p)
		}
	}
	for _, dead := range hosts {
		if short := shortageAfter(s, v, dead, affected[dead]); len(short.Guests) > 0 {
			list = append(list, short)
		}
	}
	return list
}

// shortageAfter asks no host, and looks at memory alone.
func shortageAfter(s State, v View, dead string, guests []Protection) Shortage {
	short := Shortage{Node: dead}
	if len(guests) == 0 {
		return short
	}
	v = v.without(dead)
	v.Unfit, v.Dead = nil, func(n string) (bool, string) { return n == dead, "" }
	pl := newPlacement(s, v, groupsOf(s, v.Now))
	for _, p := range guests {
		if p.Primary == dead {
			p.Primary = p.Backup
		}
		p.Backup, p.Remarks = "", Remarks{}
		if _, ok := pl.choose(p); !ok {
			short.Guests, short.Memory = append(short.Guests, p.Domain), short.Memory+p.Memory
		}
	}
	return short
}

// NewShortages are those that a new order would cause, or make worse. It has its primary and its backup.
func NewShortages(s State, v View, p Protection) []Shortage {
	before := Shortages(s, v)
	p.Phase = Syncing
	s.Protections = with(s.Protections, p.Domain, p)
	return slices.DeleteFunc(Shortages(s, v), func(now Shortage) bool {
		return slices.ContainsFunc(before, func(was Shortage) bool { return was.Node == now.Node && len(was.Guests) >= len(now.Guests) })
	})
}

// String is for people, on one line.
func (s Shortage) String() string {
	names := strings.Join(s.Guests[:min(len(s.Guests), namesMost)], ", ")
	if more := len(s.Guests) - namesMost; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("after a failure of %s, no host would have memory for a new replica of %s (%d MiB)", s.Node, names, s.Memory>>20)
}
