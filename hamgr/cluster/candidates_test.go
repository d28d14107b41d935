package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// The plan of a move ranks the present host by its pools, as the leader will after the move.
func TestAskRefreshesThePoolsOfThePresentHost(t *testing.T) {
	c := NewCandidates(newHosts())
	c.AskPools = func(n core.Node) []core.Pool { return []core.Pool{{Name: "ssd-" + n.Name}} }
	s := core.State{Nodes: map[string]core.Node{"h1": {Name: "h1"}, "h2": {Name: "h2"}}}
	p := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}}
	p.Pools = map[string]uint64{"ssd": 1}
	c.Ask(t.Context(), s, p, []string{"h2"})
	for host := range s.Nodes {
		if got := c.lastPools(s.Nodes, time.Now())(host); len(got) != 1 || got[0].Name != "ssd-"+host {
			t.Errorf("got the pools %v for %s, want its own", got, host)
		}
	}
}

// Each question about a guest that is off starts a QEMU on its host.
func TestRefusalsOfAGuestThatIsOffLastLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts()
		h.unfit["h2"] = errors.New("it is full")
		c, s := NewCandidates(h), core.State{Nodes: map[string]core.Node{"h1": {Name: "h1"}, "h2": {Name: "h2"}}}
		p := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Off}}
		p.Spare.Node = "h3"
		known := func(p core.Protection) bool {
			_, known := c.Unfit(s.Nodes, time.Now())(p, "h2")
			return known
		}
		for range time.Hour / time.Second {
			if time.Sleep(time.Second); !known(p) {
				c.Ask(t.Context(), s, p, []string{"h2"})
			}
		}
		if h.asked["h2"] != 19 {
			t.Errorf("got %d questions in an hour, want 19", h.asked["h2"])
		}

		time.Sleep(10 * time.Minute) // The guest waits for its turn.
		c.Ask(t.Context(), s, p, []string{"h2"})
		if time.Sleep(5 * time.Minute); !known(p) {
			t.Error("got a shorter pause after a late question")
		}

		started := p
		if started.Phase = core.Solo; known(started) {
			t.Error("got the old refusal after a start")
		}
		for _, host := range []string{"h1", "h3"} {
			if s.Nodes[host] = (core.Node{Name: host, Drained: true}); known(p) {
				t.Errorf("got the old refusal during the drain of %s", host)
			}
			s.Nodes[host] = core.Node{Name: host}
		}
	})
}

func TestDrainSoonNoticesThatAHostTakesAGuestThatIsOff(t *testing.T) {
	c := NewCandidates(newHosts())
	nodes := map[string]core.Node{"h1": {Name: "h1", Drained: true}, "h2": {Name: "h2"}}
	p := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Off}}
	now := time.Now()
	for range 10 {
		c.note(questionOf(p, nodes, "h2"), errors.New("it is full"), now)
	}
	for after, want := range map[time.Duration]bool{maxUnfitFor: true, maxUnfitFor + 1: false} {
		if _, known := c.Unfit(nodes, now.Add(after))(p, "h2"); known != want {
			t.Errorf("after %v: got a refusal: %t, want %t", after, known, want)
		}
	}
}

func TestLengthsOfRefusals(t *testing.T) {
	for of, want := range map[candidate][2]time.Duration{
		{}:                        {unfitFor, maxUnfitFor},
		{off: true}:               {offUnfitFor, maxOffUnfitFor},
		{off: true, leaves: true}: {offUnfitFor, maxUnfitFor},
	} {
		c, now := NewCandidates(newHosts()), time.Now()
		c.note(of, errors.New("it is full"), now)
		first := c.answers[of].lasted
		for range 20 {
			c.note(of, errors.New("it is full"), now)
		}
		if got := [2]time.Duration{first, c.answers[of].lasted}; got != want {
			t.Errorf("%+v: got %v as the first and the longest, want %v", of, got, want)
		}
	}
}
