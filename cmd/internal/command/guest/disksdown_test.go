package guest

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestDisksWarnsThatTheGuestIsDown(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Lost, 1, nil)}
	n.Answers["GET /v1/guests/web1/disks"] = []any{apiv1.GuestDisks{Domain: "web1", Node: "h1"}}
	n.Want(t, 0, "no record", "warning: web1 is down (lost)\n", "disks", "web1")
}
