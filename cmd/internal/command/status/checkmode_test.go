package status

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestCheckForAMode(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h1", Index: 1}}
	guest, mode := apiv1.CheckResult{Name: apiv1.GuestRow("web1"), OK: true}, apiv1.CheckResult{Name: apiv1.ModeRow, OK: true}
	n.Answers["GET /v1/check"] = []any{[]apiv1.CheckResult{guest, mode}, []apiv1.CheckResult{guest}}
	n.Want(t, 0, "mode", "", "check", "web1", "--mode", "restart")
	n.Want(t, 1, "", "hamgr on h1 is too old", "check", "web1", "--mode", "restart")
	n.Want(t, 2, "", "--mode needs a guest", "check", "--mode", "restart")
}
