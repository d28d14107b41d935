package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestRestoreFails: a guest that its backup cannot restore goes on where it was, after a planned move and
// after its host was cut off, and the client notices a pause at most.
func TestRestoreFails(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	cannotRestore(t, b, p)
	out, err := b.Hamgr(t.Context(), "h3", "failover", "g1")
	if want := "g1 stays on " + p.Primary; err == nil || !strings.Contains(out, want) {
		t.Errorf("a move that its backup could not take: %q, %v; want %q", out, err, want)
	}
	goesOn(t, b, c, p)

	p = protectedNow(t, b)
	cannotRestore(t, b, p)
	must(t, b.CutOff(t.Context(), p.Primary))
	await(t, b, "given back", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Generation > p.Generation && g.Primary == p.Primary
	})
	must(t, b.Reconnect(t.Context(), p.Primary))
	goesOn(t, b, c, p)
	verdict(t, c)
}

// cannotRestore takes the standby's link to the network away.
func cannotRestore(t *testing.T, b *Bed, p apiv1.ProtectionStatus) {
	t.Helper()
	onHost(t, b, p.Backup, "ip link del $(virsh -q domiflist g1 | awk '{print $1; exit}')")
}

// goesOn waits for answers of the guest's on the host that it was to leave.
func goesOn(t *testing.T, b *Bed, c *Client, was apiv1.ProtectionStatus) {
	t.Helper()
	now := protectedAfter(t, b, was.Generation)
	waitAnswers(t, c, 20)
	if now.Primary != was.Primary {
		t.Errorf("it was on %s and is on %s", was.Primary, now.Primary)
	}
	for _, e := range b.since(t) {
		if e.Kind == core.MarkLost {
			t.Errorf("it was called lost: %+v", e)
		}
	}
}
