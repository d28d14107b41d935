package core

import (
	"maps"
	"slices"
	"sync"
)

// Limit describes a single failure that the cluster would not survive, although its guests are protected. The cluster
// must not be reported as healthy while it has one.
type Limit struct {
	Nodes []string `json:"nodes"` // the failure of any one of these has the effect
	// Guests lists the protected guests that would not survive. If it is empty, the only effect is that no further
	// failover would be possible.
	Guests []string `json:"guests,omitempty"`
	Why    string   `json:"why"`
	Do     string   `json:"do,omitempty"` // the remedy
}

// Limits returns the single failures that the cluster would not survive. It agrees with IfHostsDie, but simulates a
// failure only if a guest would be given up instead of failing over. A cluster with one host has no limits, because it
// cannot protect anything.
func Limits(s State, v View) (list []Limit) {
	if len(s.Hosts()) < 2 {
		return nil
	}
	byPrimary := map[string][]string{}
	for name, p := range s.Protections {
		if p.Phase == Protected {
			byPrimary[p.Primary] = append(byPrimary[p.Primary], name)
		}
	}

	agenda := sync.OnceValue(func() *Agenda { return NewAgenda(s) })
	for _, node := range slices.Sorted(maps.Keys(s.Nodes)) {
		if dead, _ := v.Dead(node); dead {
			continue
		}
		if why := whyNoDecisions(s, v.without(node), node); why != "" {
			list = mergeLimit(list, Limit{[]string{node}, unreachableGuests(s, node), why, quorumAdvice(s, v)})
			continue
		}
		d := decider{state: s, view: v.without(node), nodes: map[string]*host{}}
		simulated := sync.OnceValue(func() forecast { return agenda().forecastFailure(v, node) })
		slices.Sort(byPrimary[node])
		for _, name := range byPrimary[node] {
			p, f := s.Protections[name], unchangedBy(s, node)
			switch d.afterFailure(&p).Kind {
			case FailOver:
				continue
			case "": // It waits for its hosts, whatever happens to the other guests.
			default:
				f = simulated()
			}
			list = append(list, Limit{[]string{node}, []string{name}, f.forGuest(name).Outcome, ""})
		}
	}

	return list
}

// unreachableGuests returns the protected guests that clients could not reach if node failed and the cluster could not
// decide anything.
func unreachableGuests(s State, node string) (guests []string) {
	for name, p := range s.Protections {
		if p.Phase == Protected && outcomeWithoutDecisions(p, node) != keepsRunning {
			guests = append(guests, name)
		}
	}
	slices.Sort(guests)
	return guests
}

// mergeLimit adds l to list, or adds its nodes to an entry that has the same effect.
func mergeLimit(list []Limit, l Limit) []Limit {
	i := slices.IndexFunc(list, func(o Limit) bool { return o.Why == l.Why && slices.Equal(o.Guests, l.Guests) })
	if i < 0 {
		return append(list, l)
	}
	list[i].Nodes = append(list[i].Nodes, l.Nodes...)
	return list
}

// About returns the limit restricted to one guest, and whether it affects that guest.
func (l Limit) About(domain string) (one Limit, ok bool) {
	one, ok = l, slices.Contains(l.Guests, domain)
	one.Guests = []string{domain}
	return one, ok
}
