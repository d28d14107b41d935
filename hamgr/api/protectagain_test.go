package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestProtectAfterStart checks that a repeated protect keeps the existing options, and needs consent before the guest
// would use outdated disks.
func TestProtectAfterStart(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.upgrade(t)
	at := w.nodes["h2"].agent
	at.domains["web1"] = running("web1")
	order := core.Order{Domain: "web1", UUID: "u", Mode: core.Checkpoint, Input: true, Disks: true}
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: order, Owner: core.Owner{Primary: "h2", Backup: "h3"}}})
	w.must(t, core.Command{Kind: core.ShutDown, Domain: "web1", Generation: 1})
	w.must(t, core.Command{Kind: core.Started, Domain: "web1", Generation: 2})
	w.must(t, core.Command{Kind: core.Assign, Domain: "web1", Generation: 2, Backup: "h3"})

	var p core.Protection
	q := apiv1.ProtectRequest{Domain: "web1", Mode: core.Buffer, OnLoss: core.OnLossStop}
	if err := post(t, w.client("h1"), "/v1/protections", q, &p); err != nil || p.Backup != "h3" || p.Mode != core.Checkpoint || p.WantedMode != "" {
		t.Errorf("got %+v (%v), want the backup host h3 and the unchanged mode", p, err)
	}
	at.older = "/images/web1.qcow2"
	wantError(t, post(t, w.client("h1"), "/v1/protections", q, &p), apiv1.CodeOlderDisks, 4, "would use outdated disks", "--lose-newer-writes")
	q.LoseNewer = true
	if err := post(t, w.client("h1"), "/v1/protections", q, &p); err != nil || at.older != "" || p.DisksSince != p.Generation {
		t.Errorf("got %+v (%v) with consent, want the older disks to become the newest", p, err)
	}
}
