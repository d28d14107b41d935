package cluster

import (
	"testing"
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
