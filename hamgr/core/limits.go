package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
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

// Limits returns the single failures that the cluster would not survive. It agrees with IfHostsDie, but runs a full
// forecast only for guests that would not fail over. A cluster with one host has no limits, because it cannot protect
// anything.
func Limits(s State, v View) (list []Limit) {
	if len(s.Hosts()) < 2 {
		return nil
	}
	byPrimary := map[string][]Protection{}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		if p := s.Protections[name]; p.Phase == Protected {
			byPrimary[p.Primary] = append(byPrimary[p.Primary], p)
		}
	}

	for _, node := range slices.Sorted(maps.Keys(s.Nodes)) {
		if dead, _ := v.Dead(node); dead {
			continue
		}
		if why := whyNoDecisions(s, v.without(node), node); why != "" {
			list = mergeLimit(list, Limit{[]string{node}, unreachableGuests(s, node), why, quorumAdvice(s, v)})
			continue
		}
		d := decider{state: s, view: v.without(node), nodes: map[string]*host{}}
		for _, p := range byPrimary[node] {
			if d.afterFailure(&p).Kind != FailOver {
				why := forecastFailure(s, v, node).forGuest(p.Domain).Outcome
				list = append(list, Limit{[]string{node}, []string{p.Domain}, why, ""})
			}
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

// OneMoreVote is the advice for a cluster of two hosts. Without a third vote, a host that loses contact cannot tell
// whether the other has failed or it is cut off itself.
const OneMoreVote = "add a witness (any small machine with the hamgr-witness package) or a third host; " +
	"hamgr token create NAME prints the command to run on it"

// quorumAdvice says how to make the cluster survive the failure of one more manager.
func quorumAdvice(s State, v View) string {
	e := (&decider{state: s, view: v}).electorate()
	away := slices.DeleteFunc(e.voters, func(name string) bool { return slices.Contains(v.Alive, name) })
	switch {
	case len(s.Nodes) == 2 && len(s.Hosts()) == 2:
		return OneMoreVote
	case len(e.candidates) > 0 && !s.AutoManagers:
		return "run hamgr manager auto to let the cluster choose other managers"
	case len(away) > 0:
		return "start " + strings.Join(away, " and ")
	}
	if faulty := slices.DeleteFunc(s.Voters(), s.StoresLog); len(faulty) > 0 {
		return "repair the disk with hamgr's state on " + strings.Join(faulty, " and ")
	}
	return ""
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

// namesMost is the number of guests that Limit.String lists by name.
const namesMost = 3

// String describes the limit and its remedy in one line.
func (l Limit) String() string {
	if l.Do != "" {
		l.Why += "; " + l.Do
	}
	failure := "the failure of " + strings.Join(l.Nodes, " or ")
	guests := strings.Join(l.Guests, " and ")
	switch more := len(l.Guests) - namesMost; {
	case len(l.Guests) == 0:
		return fmt.Sprintf("%s would make failover impossible: %s", failure, l.Why)
	case more == 1:
		guests = strings.Join(l.Guests[:namesMost], ", ") + " and 1 more guest"
	case more > 0:
		guests = fmt.Sprintf("%s and %d more guests", strings.Join(l.Guests[:namesMost], ", "), more)
	}
	return fmt.Sprintf("%s would not survive %s: %s", guests, failure, l.Why)
}

// About returns the limit restricted to one guest, and whether it affects that guest.
func (l Limit) About(domain string) (one Limit, ok bool) {
	one, ok = l, slices.Contains(l.Guests, domain)
	one.Guests = []string{domain}
	return one, ok
}
