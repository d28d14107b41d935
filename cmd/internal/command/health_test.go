package command

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestStatusWait checks that the wait continues while a newly started daemon has not loaded its guests.
func TestStatusWait(t *testing.T) {
	quickLooks(t)
	n := newNode(t)
	begun := apiv1.Status{Node: "h3", Leader: "h1"}
	syncing := commandtest.Protection(core.Syncing, 1, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{SyncPercent: 60} })
	done := commandtest.Protection(core.Protected, 1, nil)
	n.Answers["GET /v1/status"] = []any{begun, syncing, apiv1.Failure(apiv1.CodeUnreachable, "", "a moment"), done}
	n.Want(t, 0, "web1   h1       h2      protected", "has not loaded the cluster state yet\nweb1 is syncing: more than 50% copied\n", "status", "--wait", "1h")
	n.Answers["GET /v1/status"] = []any{syncing, done}
	n.Want(t, 0, "guest       web1", "", "status", "web1", "--wait", "1h")
	n.Want(t, 3, "", "web2 is not protected", "status", "web2", "--wait", "1h")
	n.Want(t, 3, "", "web2 is not protected", "status", "--wait", "web2")
	n.Want(t, 3, "", "2d is not protected", "status", "2d", "--wait", "1d")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Solo, 1, nil)}
	n.Want(t, 1, "", "timed out after 3s: web1 is solo\n  run hamgr explain", "status", "--wait", "3s")
}
