package apiv1

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHostThatStaysDownPointsToItsReplacement(t *testing.T) {
	const heading = "Replace a host"
	if page, err := os.ReadFile("../../docs/recipes.md"); !strings.Contains(string(page), "\n## "+heading+"\n") {
		t.Errorf("got no heading %q in the recipes (%v)", heading, err)
	}

	ago := func(d time.Duration) *int64 { return new(d.Milliseconds()) }
	for name, c := range map[string]struct {
		node NodeStatus
		want bool
	}{
		"rebooting":   {NodeStatus{State: "silent", LastHeardMS: ago(10*time.Minute - time.Millisecond)}, false},
		"stays down":  {NodeStatus{State: "silent", LastHeardMS: ago(10 * time.Minute)}, true},
		"never heard": {NodeStatus{State: "silent"}, true},
		"daemon down": {NodeStatus{State: "process-down", LastHeardMS: ago(time.Hour)}, false},
		"witness":     {NodeStatus{Node: core.Node{Witness: true}, State: "silent"}, false},
	} {
		c.node.Name = "h1"
		s := evaluated(Status{Index: 1, Leader: "h2", Nodes: []NodeStatus{c.node}})
		s.AssessHosts()
		next := s.Nodes[0].Verdict.Next
		if next == "" || strings.HasSuffix(next, `see "`+heading+`" in docs/recipes.md`) != c.want {
			t.Errorf("%s: got %q, want a next step, and the recipe = %t", name, next, c.want)
		}
	}
}

// Removing the host needs a leader.
func TestNoReplacementIsAdvisedWithoutALeader(t *testing.T) {
	if next := assessedAfter(leaderless, hostIn(1, "silent")).Nodes[0].Verdict.Next; next != "check the host and its network" {
		t.Errorf("got %q, want only the check of the host", next)
	}
}
