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

func TestRemovalNamesTheRulesThatItBreaks(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Status{
		Leader: "h1", Index: 1, Nodes: []apiv1.NodeStatus{{Node: core.Node{Name: "h4"}}},
		Protections: []apiv1.ProtectionStatus{{Protection: core.Protection{Order: core.Order{Domain: "web1", Prefer: "h4"}}}},
	}}
	n.Answers["DELETE /v1/nodes/h4"] = []any{map[string]any{}}
	const warning = "warning: web1: it will lose its preferred host h4"
	n.Want(t, 0, "Nothing was changed", warning, "node", "remove", "h4", "--dry-run")
	n.Want(t, 3, "", "h9", "node", "remove", "h9", "--dry-run")
	if got := n.Count("DELETE"); got != 0 {
		t.Errorf("got %d removals, want none", got)
	}
	n.Want(t, 0, "h4 removed", warning, "node", "remove", "h4")

	for _, unknown := range []any{apiv1.Failure(apiv1.CodeFailed, "", "no status"), apiv1.Status{Stale: &apiv1.Stale{Reason: "no status"}}} {
		n.Answers["GET /v1/status"] = []any{unknown}
		n.Want(t, 0, "h4 removed", "", "node", "remove", "h4")
		if code, _, errOut := n.Hamgr(t, "node", "remove", "h4", "--dry-run"); code == 0 || !strings.Contains(errOut, "no status") {
			t.Errorf("got the exit code %d and %q, want the dry run to fail without a status", code, errOut)
		}
	}
}

func TestRemovalSaysWhatStaysBehind(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Leader: "h1", Index: 1, Nodes: []apiv1.NodeStatus{{Node: core.Node{Name: "h4"}}}}}
	n.Answers["DELETE /v1/nodes/h4"] = []any{map[string]any{}}
	n.Answers["GET /v1/left-behind"] = []any{[]apiv1.LeftBehind{{Host: "h4", Domain: "web1", Snapshots: []string{"before"}}}}
	const warning = "warning: the libvirt snapshots of web1 stay on h4 (before)"
	n.Want(t, 0, `"before"`, warning, "node", "remove", "h4", "--dry-run", "-o", "json")
	n.Want(t, 0, `"removed"`, warning, "node", "remove", "h4", "-o", "json")

	n.Answers["GET /v1/left-behind"] = []any{apiv1.Failure(apiv1.CodeFailed, "", "no answer")}
	n.Want(t, 0, "h4 removed", "stay on h4: no answer", "node", "remove", "h4")
}
