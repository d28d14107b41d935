package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestRestart protects a guest in restart mode, and live-migrates it. Its host then loses power right after the guest
// has acknowledged a record. The guest must boot on its backup host with that record.
func TestRestart(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, true)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	for range 20 {
		r.tell(t)
	}
	p, turnOff := protectedNow(t, b), spanningTree(t, b, 200)
	if text, err := b.Hamgr(t.Context(), b.awake(t), "failover", "g1"); err != nil {
		t.Error(text, err)
	}
	wantForwarding(t, b, p.Backup)
	turnOff()
	r.tell(t)
	if text, err := b.Hamgr(t.Context(), b.awake(t), "events", "g1"); err != nil || !strings.Contains(text, "moved with its memory") {
		t.Error(text, err)
	}
	p = protectedAfter(t, b, p.Generation)
	r.tell(t)
	r.losesHost(t, p)
	b.endDisks(t)
}

func runsOn(t *testing.T, b *Bed, host string) {
	t.Helper()
	await(t, b, "g1 runs on "+host, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == host && (g.Phase == core.Solo || g.Phase == core.Syncing || g.Phase == core.Protected)
	})
}
