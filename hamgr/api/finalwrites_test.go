package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// The caller omits a replica on a removed host, which the state still lists.
func TestWaitForFinalWritesDoesNotBringBackAnOmittedReplica(t *testing.T) {
	w := newPlanWorld(t, core.Order{}, "web1")
	p, stored := w.agreed.Protections["web1"], core.Spare{Node: "h2", Complete: true}
	p.Spare = stored
	w.set(func() { w.agreed.Protections["web1"] = p })
	for host, want := range map[string]core.Spare{"": {}, "h2": stored} {
		p.Spare = core.Spare{Node: host}
		if got := w.nodes["h1"].server.awaitFinalWrites(t.Context(), p).Spare; got != want {
			t.Errorf("got the replica %+v, want %+v", got, want)
		}
	}
}
