//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestGuestOutrunsLink checks flow control. For a minute, the guest tries to rewrite its memory with data that does not
// compress, at four times the rate of its link. It stays protected, is reported as throttled, and fails over intact.
func TestGuestOutrunsLink(t *testing.T) {
	b := own(t, Options{Hosts: 3}, 3)
	must(t, b.StartGuest(t.Context(), "h1", 256))
	c := protect(t, b)
	p := protectedNow(t, b)
	must(t, b.LimitLink(t.Context(), p.Primary, "100mbit"))
	_, err := b.Memory(t.Context(), "/dirty?pages_per_s=12200&mb=128")
	must(t, err)
	await(t, b, "g1 is reported as throttled", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && strings.Contains(g.Degraded, "throttled")
	})
	onHost(t, b, "h3", "sleep 60")
	now := protectedNow(t, b)
	if now.Generation != p.Generation {
		t.Fatalf("got generation %d, want %d: the guest has lost its protection", now.Generation, p.Generation)
	}
	t.Logf("median commit %.0f ms, paused for %.0f%% of the time", now.Stats.CommitP50, now.Stats.Stood)

	powerOff(t, b, p.Primary)
	await(t, b, "g1 runs on "+p.Backup, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == p.Backup && g.Phase != core.Recovering
	})
	if m, err := b.Memory(t.Context(), "/checksum"); err != nil || m.Rewritten == 0 {
		t.Errorf("got memory %+v and error %v, want rewritten pages that are intact", m, err)
	}
	waitAnswers(t, c, 20)
	verdict(t, c)
}
