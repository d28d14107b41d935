package core

import (
	"fmt"
	"maps"
	"slices"
)

// The cluster chooses its managers by itself until somebody does (State.AutoManagers): the first fewVoters hosts vote, and manyVoters where
// there are manyHosts. A manager that is gone, or drained, is replaced. One vote changes at a time, and only while those that would vote
// then have their majority alive.
const (
	fewVoters, manyVoters, manyHosts = 3, 5, 7
)

// managers adds the next change of who votes. A host that decides alone has not been chosen by anybody: from then on the cluster chooses.
func (d *decider) managers() {
	var c Command
	s := d.state
	switch {
	case s.AutoManagers:
		c = d.nextVote()
	case len(s.Nodes) == 1 && len(s.Managers) == 1 && len(s.Hosts()) == 1:
		c = Command{Kind: ManagersAuto}
		if s.Understood(c) != nil {
			return
		}
	}
	if c.Kind != "" {
		d.out = append(d.out, c)
	}
}

// ManagersWanted is how many managers the cluster would choose, if so many hosts can vote.
func (s State) ManagersWanted() int {
	if len(s.Hosts()) >= manyHosts {
		return manyVoters
	}
	return fewVoters
}

// electorate is who votes, and who could.
type electorate struct {
	voters, candidates []string
	alive              int    // of the voters
	gone, drained      string // one of the voters, if there is any
}

func (d *decider) electorate() (e electorate) {
	e.voters = d.state.Voters()
	for _, name := range e.voters {
		switch {
		case slices.Contains(d.view.Alive, name):
			e.alive++
			if d.state.Nodes[name].Drained {
				e.drained = name
			}
		case d.view.Gone != nil && d.view.Gone(name):
			e.gone = name
		}
	}
	for _, name := range d.state.Hosts() {
		lives := d.view.alive(name) && !d.view.processGone(name)
		if lives && d.state.Nodes[name].Usable() && !slices.Contains(e.voters, name) {
			e.candidates = append(e.candidates, name)
		}
	}
	return e
}

// nextVote is the next change, if one is needed. A dead manager goes before its successor comes, as the successor may die, too; one that lives
// stays until then. While a manager is unreachable, the only change is the removal of one that is gone: the unreachable
// manager would miss any other change, and may be needed for the next election. An even number of managers survives no more failures than one less, so it only lasts until the next change.
func (d *decider) nextVote() (c Command) {
	e := d.electorate()
	total, even := len(e.voters), len(e.voters)%2 == 0
	want := d.state.ManagersWanted()
	add := func(why string) Command {
		return Command{Kind: ManagerAdded, Node: &Node{Name: e.candidates[0]}, Cause: why}
	}
	remove := func(name string, left int, why string) Command {
		if name == d.view.Self || left < Majority(total-1) { // the leader lets another one lead first
			return Command{}
		}
		return Command{Kind: ManagerRemoved, Node: &Node{Name: name}, Cause: why}
	}
	switch spare := len(e.candidates) > 0; {
	case e.gone != "" && (spare || even):
		return remove(e.gone, e.alive, e.gone+" does not answer, and another host can vote")
	case e.alive < total:
	case total < want && (spare && even || len(e.candidates) > 1):
		return add(fmt.Sprintf("the cluster has %d hosts, and %d managers are enough", len(d.state.Hosts()), want))
	case e.drained != "" && even:
		return remove(e.drained, e.alive-1, e.drained+" is drained")
	case e.drained != "" && spare:
		return add("in place of " + e.drained + ", which is drained")
	case even && total > want:
		return remove(e.last(d), e.alive-1, "an odd number of managers is enough")
	}
	return Command{}
}

// last is the one that can be spared: no witness, and not the leader.
func (e electorate) last(d *decider) string {
	for _, name := range slices.Backward(e.voters) {
		if name != d.view.Self && !d.state.Nodes[name].Witness && slices.Contains(d.view.Alive, name) {
			return name
		}
	}
	return d.view.Self
}

// noteManagers keeps who chooses the managers: the cluster, or people.
func noteManagers(s *State, c Command) (Event, bool, error) {
	s.AutoManagers = c.Kind == ManagersAuto
	return Event{}, false, nil
}

// witnesses reports a witness that has fallen silent, or is back. A dead host shows in its guests; a dead witness would go unnoticed
// until the next failure.
func (d *decider) witnesses() {
	for _, name := range slices.Sorted(maps.Keys(d.state.Nodes)) {
		if !d.state.Nodes[name].Witness {
			continue
		}
		w := d.host(name)
		c := Command{Node: &Node{Name: name}, Cause: w.cause}
		switch {
		case !w.Silent && w.dead && d.view.sinceHeartbeat(name) >= LostAfter: // a shorter silence may be a restart
			c.Kind = WitnessSilent
		case w.Silent && !w.dead:
			c.Kind = WitnessHeard
		default:
			continue
		}
		if d.state.Understood(c) == nil { // a host may have gone back to an older hamgr
			d.out = append(d.out, c)
		}
	}
}
