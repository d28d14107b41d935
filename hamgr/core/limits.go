package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Limit is a failure that would be too much, though each guest is protected: "all is well" is not true while there is one.
type Limit struct {
	Nodes  []string `json:"nodes"`            // the failure of any one of them
	Guests []string `json:"guests,omitempty"` // protected ones that would not survive it; none: there would be no failover from then on
	Why    string   `json:"why"`
	Do     string   `json:"do,omitempty"` // what helps
}

// Limits are what explain knows of the next failure, for all protected guests together: it agrees with IfHostsDie, and takes no longer than one
// look at each guest. A cluster of one host has none, as nothing can be protected there.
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
		if why := undecided(s, v.without(node), node); why != "" {
			list = merged(list, Limit{[]string{node}, notReached(s, node), why, moreVotes(s, v)})
			continue
		}
		d := decider{state: s, view: v.without(node), nodes: map[string]*host{}}
		for _, p := range byPrimary[node] {
			if d.afterFailure(&p).Kind != FailOver {
				list = append(list, Limit{[]string{node}, []string{p.Domain}, ifDead(s, v, node).of(p.Domain).Outcome, ""})
			}
		}
	}
	return list
}

// notReached are the protected guests that clients do not reach once node is dead and nothing can be decided.
func notReached(s State, node string) (guests []string) {
	for name, p := range s.Protections {
		if p.Phase == Protected && standstill(p, node) != runsOn {
			guests = append(guests, name)
		}
	}
	slices.Sort(guests)
	return guests
}

// OneMoreVote is what two hosts need: whichever of them does not hear the other may itself be the one that is cut off.
const OneMoreVote = "add a witness (any small machine with the hamgr-witness package) or a third host; hamgr token create NAME prints the command to run on it"

// moreVotes is what lets one more manager fail.
func moreVotes(s State, v View) string {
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
	return ""
}

// merged has one entry for all nodes whose failure means the same.
func merged(list []Limit, l Limit) []Limit {
	i := slices.IndexFunc(list, func(o Limit) bool { return o.Why == l.Why && slices.Equal(o.Guests, l.Guests) })
	if i < 0 {
		return append(list, l)
	}
	list[i].Nodes = append(list[i].Nodes, l.Nodes...)
	return list
}

// namesMost is how many guests a text names.
const namesMost = 3

// String is for people, on one line.
func (l Limit) String() string {
	if l.Do != "" {
		l.Why += "; " + l.Do
	}
	failure := "the failure of " + strings.Join(l.Nodes, " or ")
	switch more := len(l.Guests) - namesMost; {
	case len(l.Guests) == 0:
		return fmt.Sprintf("%s would make failover impossible: %s", failure, l.Why)
	case more == 1:
		return fmt.Sprintf("%s and 1 more guest would not survive %s: %s",
			strings.Join(l.Guests[:namesMost], ", "), failure, l.Why)
	case more > 0:
		return fmt.Sprintf("%s and %d more guests would not survive %s: %s", strings.Join(l.Guests[:namesMost], ", "), more, failure, l.Why)
	}
	return fmt.Sprintf("%s would not survive %s: %s", strings.Join(l.Guests, " and "), failure, l.Why)
}

// About is the same about one guest; ok: it is one of them.
func (l Limit) About(domain string) (one Limit, ok bool) {
	one, ok = l, slices.Contains(l.Guests, domain)
	one.Guests = []string{domain}
	return one, ok
}
