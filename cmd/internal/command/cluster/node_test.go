package cluster

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestNodeList(t *testing.T) {
	n := newNode(t)
	ms := int64(12)
	n.Answers["GET /v1/nodes"] = []any{[]apiv1.NodeStatus{
		{Node: core.Node{Name: "h1", Addr: "10.0.0.1"}, Manager: true, State: "alive", LastHeardMS: &ms, Leader: true},
		{Node: core.Node{Name: "h4", Addr: "10.0.0.4"}, State: "silent"}}}
	n.Want(t, 0, "h1    10.0.0.1  alive   12 ms ago  leader  -\nh4    10.0.0.4  silent  -          agent   -\n", "", "node", "list")
}

func TestRoleNamesFaultyParts(t *testing.T) {
	n := apiv1.NodeStatus{Faulty: []core.PartKind{core.NetworkPart, core.StatePart}}
	if got, want := roleCell(n), ", faulty network, faulty state disk"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end with %q", got, want)
	}
}

// TestOlderNodes checks that the list names the host that holds back an upgrade.
func TestOlderNodes(t *testing.T) {
	nodes := []apiv1.NodeStatus{{Node: core.Node{Version: "1.0", RunID: "a"}}, {Node: core.Node{Version: "1.2", RunID: "b/2"}}, {Node: core.Node{Version: "1.3", RunID: "c/2"}}}
	for i, want := range []string{"1.0 (older)", "1.2", "1.3"} {
		if got := versionCell(nodes[i], nodes); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
