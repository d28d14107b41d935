package core

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

var votingTime = time.Unix(1e9, 0)

// votingSite is a cluster whose hosts shut down. The leader yields as package lead does.
type votingSite struct {
	State
	leader        string
	off, starting map[string]bool
}

func newVotingSite(hosts int, managers string) *votingSite {
	s := &votingSite{leader: "h1", off: map[string]bool{}, starting: map[string]bool{}}
	s.Nodes, s.Managers, s.AutoManagers = map[string]Node{}, map[string]string{}, true
	for i := range hosts {
		name := fmt.Sprint("h", i+1)
		s.Nodes[name] = Node{Name: name}
	}
	for name := range strings.FieldsSeq(managers) {
		s.Managers[name] = name
	}
	return s
}

func (s *votingSite) change(hosts string, change func(*Node)) {
	for name := range strings.FieldsSeq(hosts) {
		n := s.Nodes[name]
		change(&n)
		s.Nodes[name] = n
	}
}

func (s *votingSite) leave(hosts string) { s.change(hosts, func(n *Node) { n.Leaving = true }) }

func (s *votingSite) up(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return s.off[name] })
}

func (s *votingSite) hasQuorum() bool { return len(s.up(s.Voters())) >= Majority(len(s.Managers)) }

func (s *votingSite) view(self string) View {
	return View{
		Now: votingTime, Self: self, Alive: s.up(s.Hosts()),
		Dead:        func(name string) (bool, string) { return s.off[name], "" },
		ProcessGone: func(name string) bool { return s.starting[name] },
	}
}

// step makes the next change of the managers, and returns its command.
func (s *votingSite) step() Command {
	if !s.hasQuorum() {
		return Command{}
	}
	for _, name := range s.up(s.Voters()) {
		if s.off[s.leader] || s.Nodes[s.leader].Leaving && s.Nodes[name].Usable() {
			s.leader = name
		}
	}
	d := &decider{state: s.State, view: s.view(s.leader)}
	if d.managers(); len(d.out) == 0 {
		return Command{}
	}
	c := d.out[0]
	managers := with(s.Managers, c.Node.Name, c.Node.Name)
	if c.Kind == ManagerRemoved {
		delete(managers, c.Node.Name)
	}
	SetManagers(&s.State, s.Index+1, managers)
	return c
}

func TestManagerThatShutsDownHandsItsVoteOver(t *testing.T) {
	for name, c := range map[string]struct {
		hosts                                                       int
		managers, leaving, off, drained, restarting, starting, full string
		byHand                                                      bool
		want                                                        string
	}{
		"a follower":           {hosts: 5, leaving: "h2", want: "+h4 -h2"},
		"the leader":           {hosts: 5, leaving: "h1", want: "+h4 -h1"},
		"all managers":         {hosts: 6, leaving: "h1 h2 h3", want: "+h4 -h3 +h5 -h2 +h6 -h1"},
		"the only manager":     {hosts: 2, managers: "h1", leaving: "h1", want: "+h2 -h1"},
		"no spare host":        {hosts: 3, leaving: "h2"},
		"all hosts":            {hosts: 5, leaving: "h1 h2 h3 h4 h5"},
		"no manager":           {hosts: 5, leaving: "h4"},
		"chosen by hand":       {hosts: 5, leaving: "h2", byHand: true},
		"only a restart":       {hosts: 5, restarting: "h2"},
		"back from its reboot": {hosts: 5, leaving: "h2", starting: "h2"},
		"the site starts":      {hosts: 5, leaving: "h1 h2 h3", starting: "h1 h2", off: "h3"},
		"a drained spare":      {hosts: 4, leaving: "h2", drained: "h4"},
		"a restarting spare":   {hosts: 5, leaving: "h2", restarting: "h4", want: "+h5 -h2"},
		"before a drained one": {hosts: 4, leaving: "h2", drained: "h3", want: "+h4 -h2"},
		"after a drained one":  {hosts: 4, leaving: "h3", drained: "h2", want: "+h4 -h3"},
		"one has just failed":  {hosts: 5, leaving: "h2", off: "h3", want: "-h3 +h4 +h5 -h2"},
		"a full state disk":    {hosts: 5, leaving: "h2", full: "h3", want: "-h3 +h4 +h5 -h2"},
		"failed, and no spare": {hosts: 3, leaving: "h2", off: "h3"},
		"off after an attempt": {hosts: 5, managers: "h1 h2 h3 h4", leaving: "h2", off: "h2", want: "-h2"},
		"failed, even number":  {hosts: 5, managers: "h1 h2 h3 h4", off: "h2"},
		"off with its vote":    {hosts: 5, leaving: "h2", off: "h2"},
		"the successor leaves": {hosts: 4, managers: "h1 h2 h3 h4", leaving: "h1 h2 h3 h4", want: "-h4"},
		"only two would stay":  {hosts: 4, managers: "h1 h2", leaving: "h2 h4", off: "h3", want: "+h4"},
		"uninstalled":          {hosts: 3, managers: "h1 h2", leaving: "h3"},
	} {
		if c.managers == "" {
			c.managers = "h1 h2 h3"
		}
		s := newVotingSite(c.hosts, c.managers)
		s.AutoManagers = !c.byHand
		s.leave(c.leaving)
		s.change(c.drained, func(n *Node) { n.Drained = true })
		s.change(c.restarting, func(n *Node) { n.Restarting = true })
		s.change(c.off, func(n *Node) { s.off[n.Name] = true })
		s.change(c.starting, func(n *Node) { s.starting[n.Name] = true })
		s.change(c.full, func(n *Node) {
			s.Parts = map[string][]PartRecord{n.Name: {{Part: Part{Kind: StatePart, Health: HealthFull}, Since: votingTime}}}
		})

		var steps []string
		for next := s.step(); next.Kind != "" && len(steps) < 10; next = s.step() {
			steps = append(steps, map[Kind]string{ManagerAdded: "+", ManagerRemoved: "-"}[next.Kind]+next.Node.Name)
		}
		if got := strings.Join(steps, " "); got != c.want {
			t.Errorf("%s: got the changes %q, want %q", name, got, c.want)
		}
	}
}

func TestManagerThatIsOnlyLateKeepsItsVoteDuringAShutdown(t *testing.T) {
	s := newVotingSite(5, "h1 h2 h3")
	s.leave("h2")
	v := s.view("h1")
	v.Alive = []string{"h1", "h2", "h4", "h5"}
	if c := (&decider{state: s.State, view: v}).nextVote(); c.Kind != "" {
		t.Errorf("got %s of %s, want no change until the managers agree that h3 is down", c.Kind, c.Node.Name)
	}
}

// The only manager of two hosts begins to hand its vote over, but its daemon restarts before it has lost that vote. Two
// managers are worse than one, because the failure of either host then blocks the output of all guests.
func TestInterruptedHandoverLeavesTwoHostsWithOneManager(t *testing.T) {
	s := newVotingSite(2, "h1")
	s.leave("h1")
	if s.step(); len(s.Managers) != 2 {
		t.Fatalf("got the managers %v, want the handover to begin", s.Voters())
	}

	s.change("h1", func(n *Node) { n.Leaving = false }) // Its next daemon has registered.
	for range 3 {
		s.step()
	}
	if got := s.Voters(); !slices.Equal(got, []string{"h1"}) {
		t.Errorf("got the managers %v, want only h1", got)
	}
}

func TestSecondManagerThatAnOperatorAddedStays(t *testing.T) {
	s := newVotingSite(2, "h1")
	SetManagers(&s.State, 1, map[string]string{"h1": "h1", "h2": "h2"})
	if c := s.step(); c.Kind != "" || s.ManagersWanted() != 3 {
		t.Errorf("got the change %q and a target of %d managers, want no change and 3", c.Kind, s.ManagersWanted())
	}

	s.Nodes["h3"] = Node{Name: "h3"}
	if s.step(); len(s.Managers) != 3 {
		t.Errorf("got the managers %v, want a vote for the third host too", s.Voters())
	}
}

func TestOnlyAHandoverBetweenTwoHostsIsMarked(t *testing.T) {
	for name, c := range map[string]struct {
		hosts         int
		before, after string
		h1            Node
		want          bool
	}{
		"a shutdown":         {2, "h1", "h1 h2", Node{Leaving: true}, true},
		"a drain":            {2, "h1", "h1 h2", Node{Drained: true}, true},
		"the host stays":     {2, "h1", "h1 h2", Node{}, false},
		"a witness":          {2, "h1", "h1 h2", Node{Leaving: true, Witness: true}, false},
		"three hosts":        {3, "h1", "h1 h2", Node{Leaving: true}, false},
		"a third vote":       {2, "h1 h2 h3", "h1 h2", Node{Leaving: true}, false},
		"one vote remains":   {2, "h1", "h2", Node{Leaving: true}, false},
		"the handover's end": {2, "h1 h2", "h2", Node{Leaving: true}, false},
	} {
		s := newVotingSite(c.hosts, c.before)
		s.Nodes["h1"], s.HandingOver = c.h1, !c.want
		if SetManagers(&s.State, 1, newVotingSite(0, c.after).Managers); s.HandingOver != c.want {
			t.Errorf("%s: got HandingOver=%v, want %v", name, s.HandingOver, c.want)
		}
	}
}

func TestVoteChangesNameTheShutdown(t *testing.T) {
	s := newVotingSite(4, "h1 h2 h3")
	s.leave("h2")
	for _, want := range []string{"in place of h2, which is shutting down", "h2 is shutting down"} {
		if got := s.step().Cause; got != want {
			t.Errorf("got the cause %q, want %q", got, want)
		}
	}
}

func TestOnlyARetiringHostAwaitsAChangeOfTheManagers(t *testing.T) {
	s := newVotingSite(5, "h1 h2 h3 h4")
	s.leave("h1")
	s.change("h5", func(n *Node) { n.Drained = true })
	for host, want := range map[string]bool{"h1": true, "h2": false, "h5": true} {
		if got := AwaitsVoteChange(s.State, s.view(host)); got != want {
			t.Errorf("%s waits: got %v, want %v", host, got, want)
		}
	}
	if s.AutoManagers = false; AwaitsVoteChange(s.State, s.view("h1")) {
		t.Error("h1 waits although an operator chooses the managers")
	}
}

// The hosts shut down in any order, and at any speed relative to the leader. Each waits as its daemon does.
func TestShutdownOfASiteKeepsItsNumberOfManagers(t *testing.T) {
	moved := 0
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := newVotingSite(3+r.IntN(7), "h1 h2 h3")
		s.step() // A large cluster adds two managers.
		s.step()
		before, hosts := maps.Clone(s.Managers), s.Hosts()
		for steps := 0; len(s.up(s.Hosts())) > 0; steps++ {
			switch host := hosts[r.IntN(len(hosts))]; {
			case steps > 10000:
				t.Fatalf("seed %d: %v never stop, with the managers %v", seed, s.up(s.Hosts()), s.Voters())
			case r.IntN(3) == 0:
				s.step()
			case !s.Nodes[host].Leaving && s.hasQuorum():
				s.leave(host)
			case !AwaitsVoteChange(s.State, s.view(host)):
				s.off[host] = true
			}
			stays := slices.DeleteFunc(s.Hosts(), func(n string) bool { return s.off[n] || s.Nodes[n].Leaving })
			if len(stays) >= Majority(len(before)) && !s.hasQuorum() {
				t.Fatalf("seed %d: %v stay, but the managers %v have no quorum", seed, stays, s.Voters())
			}
		}
		if len(s.Managers) != len(before) {
			t.Fatalf("seed %d: got the managers %v, want %d", seed, s.Voters(), len(before))
		}
		if !maps.Equal(s.Managers, before) {
			moved++
		}
	}
	if moved < 1000 {
		t.Errorf("votes moved in only %d shutdowns", moved)
	}
}
