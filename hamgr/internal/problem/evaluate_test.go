package problem

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHostThatAMonitorHasDrainedIsMissing(t *testing.T) {
	s := core.State{Nodes: map[string]core.Node{"h1": {Name: "h1", Drained: true, Reported: true}}}
	if got := OfCluster(s, Facts{}); len(got) != 1 || got[0].Kind != HostReported || !got[0].Missing {
		t.Errorf("got %+v, want a problem that hamgr status --wait waits for", got)
	}
}
