package problem

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestSavedMemoryNeedsNoStaleReplica(t *testing.T) {
	var p core.Protection
	p.Domain, p.Primary, p.Phase, p.Reason, p.Spare.Node = "web1", "h1", core.Lost, core.NotResumed, "h2"
	s := core.State{Protections: map[string]core.Protection{"web1": p}}
	for down, want := range map[string]bool{"h1": true, "h3": false} {
		list := OfCluster(s, Facts{Down: map[string]string{down: "unreachable"}})
		offered := slices.ContainsFunc(list, func(p Problem) bool { return p.Kind == StaleReplica })
		if offered != want || list[0].Cause != core.NotResumed {
			t.Errorf("%s is down: got %v, want the cause, and the stale replica offered = %t", down, list, want)
		}
	}
}
