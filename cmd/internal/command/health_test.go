package command

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestStatusCheck checks that the exit code alone tells a script whether the cluster needs attention.
func TestStatusCheck(t *testing.T) {
	n := newNode(t)
	away := protection(core.Protected, 1, nil)
	away.Nodes = []apiv1.NodeStatus{{Node: core.Node{Name: "h2"}, State: "silent"}}
	for _, c := range []struct {
		s       apiv1.Status
		all     int
		allSays string
		one     int
	}{
		{protection(core.Protected, 1, nil), 0, "healthy; protected guests: 1\n", 0},
		{away, 1, "h2 is unreachable; check the host and its network\n", 0},
		{apiv1.Status{Node: "h3", Leader: "h1"}, 1, "has not loaded", 1},
		{protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Reason = "no heartbeat from h2" }), 1, "web1 is solo: no heartbeat from h2; if this persists, run hamgr explain web1\n", 1},
	} {
		n.Answers["GET /v1/status"] = []any{c.s}
		n.Want(t, c.all, c.allSays, "", "status", "--check")
		n.Want(t, c.one, "", "", "status", "--check", "web1")
	}

	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Degraded = "nobody can reach it" })}
	n.Want(t, 0, "nobody can reach it\n", "", "status", "web1")
	again := apiv1.Status{Node: "h3", Leader: "h1", Index: 9, Unprotected: []apiv1.Unprotected{{Domain: "web1", Node: "h1", ShutDown: time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)}}}
	n.Answers["GET /v1/status"] = []any{again}
	text := "web1 is running unprotected on h1: it was shut down or saved at " + time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local).Format(timeLayout) + "; run hamgr protect web1\n"
	n.Want(t, 0, "run hamgr protect GUEST.\n"+text, "", "status")
	n.Want(t, 3, "", text, "status", "web1")
	n.Want(t, 1, text, "", "status", "--check")
	n.Want(t, 1, text, "", "status", "--check", "web1")
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeUnreachable, "", "nobody answers")}
	n.Want(t, 1, "nobody answers\n", "", "status", "--check")
	n.Want(t, 1, `"ok": false`, "", "status", "--check", "-o", "json")
}

// TestStatusWait checks that the wait continues while a newly started daemon has not loaded its guests.
func TestStatusWait(t *testing.T) {
	quickLooks(t)
	n := newNode(t)
	begun := apiv1.Status{Node: "h3", Leader: "h1"}
	syncing := protection(core.Syncing, 1, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{SyncPercent: 60} })
	done := protection(core.Protected, 1, nil)
	n.Answers["GET /v1/status"] = []any{begun, syncing, apiv1.Failure(apiv1.CodeUnreachable, "", "a moment"), done}
	n.Want(t, 0, "web1   h1       h2      protected", "has not loaded the cluster state yet\nweb1 is syncing: more than 50% copied\n", "status", "--wait", "1h")
	n.Answers["GET /v1/status"] = []any{syncing, done}
	n.Want(t, 0, "guest       web1", "", "status", "web1", "--wait", "1h")
	n.Want(t, 3, "", "web2 is not protected", "status", "web2", "--wait", "1h")
	n.Want(t, 3, "", "web2 is not protected", "status", "--wait", "web2")
	n.Want(t, 3, "", "2d is not protected", "status", "2d", "--wait", "1d")
	n.Answers["GET /v1/status"] = []any{protection(core.Solo, 1, nil)}
	n.Want(t, 1, "", "timed out after 3s: web1 is solo\n  run hamgr explain", "status", "--wait", "3s")
}
