package cluster

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestManagerCommands(t *testing.T) {
	n := newNode(t)
	h := func(name string) apiv1.NodeStatus {
		return apiv1.NodeStatus{Node: core.Node{Name: name, Addr: "10.0.0." + name[1:]}, Manager: true, State: "alive", Leader: name == "h1"}
	}
	three := apiv1.Managers{Managers: []apiv1.NodeStatus{h("h1"), h("h2"), h("h3")}, Majority: 2}
	four := apiv1.Managers{Managers: append(three.Managers, h("h4")), Majority: 3, Warning: "4 managers survive no more failures than 3"}
	n.Answers["GET /v1/managers"] = []any{three}
	n.Answers["POST /v1/managers/h4"] = []any{four}
	n.Answers["DELETE /v1/managers/h1"] = []any{three}
	n.Answers["DELETE /v1/managers/h9"] = []any{apiv1.Failure(apiv1.CodeConflict, "see hamgr manager list", "h9 is not a manager")}
	n.Want(t, 0, "MANAGER  ADDRESS   STATE  HEARD  ROLE\nh1       10.0.0.1  alive  -      leader\nh2       10.0.0.2  alive  -      manager\n", "", "manager", "list")
	n.Want(t, 0, `"majority": 2`, "", "manager", "list", "-o", "json")
	n.Want(t, 0, "h4 is now a manager\nMANAGER", "warning: 4 managers survive no more failures than 3\n", "manager", "add", "h4")
	n.Want(t, 0, `"warning": "4 managers`, "warning: 4", "manager", "add", "h4", "-o", "json")
	n.Want(t, 0, "h1 is no longer a manager\nMANAGER", "", "manager", "remove", "h1")
	n.Want(t, 4, "", "h9 is not a manager\n  see hamgr manager list", "manager", "remove", "h9")
	n.Want(t, 2, "", "missing argument", "manager", "add")
	n.Want(t, 2, "", "unknown command", "manager", "lisst")
	n.Want(t, 0, "hamgr manager remove h1", "", "manager", "add", "--help")
}
