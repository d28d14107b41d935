package move

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestUndrainSaysThatAHostIsStillDown(t *testing.T) {
	n, nodes := newNode(t), commandtest.ThreeHosts(core.Protected, "h1", "h2").Nodes
	nodes[2].State = "silent"
	n.Answers["POST /v1/nodes/h2/undrain"], n.Answers["POST /v1/nodes/h3/undrain"] = []any{nil}, []any{nil}
	n.Want(t, 0, "h3 is back in service\n", "", "undrain", "h3") // The list of nodes is not available.
	n.Answers["GET /v1/nodes"] = []any{nodes}
	n.Want(t, 0, "h2 is back in service\n", "", "undrain", "h2")
	n.Want(t, 0, "h3 is no longer drained, but h3 is unreachable", "", "undrain", "h3")
	n.Want(t, 0, `"warning": "h3 is unreachable`, "", "undrain", "h3", "-o", "json")
}
