package cluster

import (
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
