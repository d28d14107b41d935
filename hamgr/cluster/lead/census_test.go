package lead

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestGuestsAreExaminedOnceForEachState(t *testing.T) {
	r := newRig(t)
	r.state.Index = 1
	first := r.Agenda(r.State())
	if r.does(0); r.Agenda(r.State()) != first {
		t.Error("got another agenda for the same state")
	}

	r.state.Index++
	second := r.Agenda(r.State())
	if second == first {
		t.Error("got the same agenda after a command")
	}
	borrowed := r.state
	if r.Agenda(&borrowed) == second {
		t.Error("got the same agenda for another state with the same index")
	}
}

func TestOneRoundEndsTheOutageOfAllGuestsOfAHost(t *testing.T) {
	r := newRig(t)
	var in []core.Command
	for _, kind := range []core.Kind{core.FailOver, core.GoSolo} {
		for i := range maxFailoversPerRound + 1 {
			in = append(in, core.Command{Kind: kind, Domain: fmt.Sprint(kind, i)})
		}
	}
	count := map[core.Kind]int{}
	for _, c := range r.Due(in, r.now) {
		count[c.Kind]++
	}
	if count[core.FailOver] != maxFailoversPerRound || count[core.GoSolo] != maxFailoversPerRound {
		t.Errorf("got %v, want %d of each", count, maxFailoversPerRound)
	}
}

func TestCensusListsPrimariesAndProvisionalFailovers(t *testing.T) {
	r := newRig(t)
	s := &core.State{Protections: map[string]core.Protection{}}
	r.censusOf(s) // A state without an index must not be remembered.
	var confirmed, provisional core.Protection
	confirmed.Domain, confirmed.Primary = "a", "h1"
	provisional.Domain, provisional.Primary, provisional.Provisional = "b", "h2", true
	s.Protections["a"], s.Protections["b"] = confirmed, provisional

	c := r.censusOf(s)
	if len(c.primaries) != 2 || !c.primaries["h1"] || !c.primaries["h2"] {
		t.Errorf("got the primaries %v, want h1 and h2", c.primaries)
	}
	if len(c.provisional) != 1 || c.provisional[0].Domain != "b" {
		t.Errorf("got the provisional failovers %+v, want only that of b", c.provisional)
	}
}
