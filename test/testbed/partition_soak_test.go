//go:build soak

package testbed

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// TestPartialNetworkFailures checks that a guest which needs a lease responds again while the failure lasts.
func TestPartialNetworkFailures(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	must(t, b.StartGuest(t.Context(), "h1", 128))
	tell(t, b, "h1", "protect", "g1", "--mode", "checkpoint")
	leader := await(t, b, "a leader without guests", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return s.Leader != "" && s.Leader != "h1"
	}).Leader
	third := map[string]string{"h2": "h3", "h3": "h2"}[leader]
	respondsAfter := func(what string, ok func(apiv1.Status, *apiv1.ProtectionStatus) bool) {
		_, err := b.WaitStatus(t.Context(), third, 2*time.Minute, what, ok)
		must(t, err)
		must(t, b.WaitPing(t.Context(), guestAddr))
	}

	t.Log("the primary loses contact with the leader only")
	onHost(t, b, "h1", "iptables -A INPUT -j DROP -s 10.77.0."+leader[1:])
	respondsAfter("the third host leads and has the replica", func(s apiv1.Status, g *apiv1.ProtectionStatus) bool {
		protected := g != nil && g.Phase == core.Protected
		return s.Leader == third && protected && g.Primary == "h1" && g.Backup == third
	})

	t.Log("the primary can only send")
	onHost(t, b, "h1", "iptables -A INPUT -j DROP -s 10.77.0."+third[1:])
	respondsAfter("g1 has failed over", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == third && g.Phase != core.Recovering
	})
}
