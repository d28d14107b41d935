package core

import (
	"fmt"
	"slices"
	"strings"
)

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
	case len(e.candidates) > 0 && !s.AutoManagers && whyNoDecisions(s, v, "") == "": // That command needs a leader.
		return "run hamgr manager auto to let the cluster choose other managers"
	case len(away) > 0:
		return "start " + strings.Join(away, " and ")
	}
	if faulty := slices.DeleteFunc(s.Voters(), s.StoresLog); len(faulty) > 0 {
		return "repair the disk with hamgr's state on " + strings.Join(faulty, " and ")
	}
	return ""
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

// String describes the shortage in one line.
func (s Shortage) String() string {
	names := strings.Join(s.Guests[:min(len(s.Guests), namesMost)], ", ")
	if more := len(s.Guests) - namesMost; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	if s.Unfit != "" {
		return fmt.Sprintf("after a failure of %s, no host could take a new replica of %s (%s)",
			s.Node, names, s.Unfit)
	}
	return fmt.Sprintf("after a failure of %s, no host would have memory for a new replica of %s (%d MiB)",
		s.Node, names, s.Memory>>20)
}
