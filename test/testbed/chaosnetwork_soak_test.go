//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestChaosCutsGuestNetwork checks that the guest leaves, that the link returns, and that a host keeps its router.
func TestChaosCutsGuestNetwork(t *testing.T) {
	const fault, linkUp = "guest-network-cut", "ip link show eth1 | grep -q LOWER_UP"
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	must(t, b.StartGuest(t.Context(), "h1", 128))
	tell(t, b, "h1", "protect", "g1")
	protectedNow(t, b)
	awaitOn(t, b, "h3", "hamgr chaos g1 --only "+fault+" | grep -q '"+fault+" on h1 affects g1'")
	t.Log(order(t, b, "h3", "chaos", "g1", "--only", fault))

	onHost(t, b, "h1", "ip route add default via 10.78.0.100")
	if plan := order(t, b, "h3", "chaos", "g1", "--only", fault); !strings.Contains(plan, "to a router") {
		t.Errorf("got the plan %q, want the fault skipped because of the router", plan)
	}
	onHost(t, b, "h1", "ip route del default")

	r, out, err := wait(chaosOn(t, b, "h3", "--for", "1s", "--only", fault))
	if err != nil || len(r.Failures) != 1 || r.Failures[0].Missed != "" {
		t.Fatalf("got %s and error %v, want one fault without a loss", out, err)
	}
	onHost(t, b, "h1", linkUp)
	host := protectedNow(t, b).Primary
	if host == "h1" {
		t.Fatal("got g1 on h1, want it on another host")
	}

	// The link also returns if the process that has taken it down is killed.
	tell(t, b, "h1", "undrain", "h1")
	awaitOn(t, b, "h1", "hamgr chaos g1 --only "+fault+" | grep -q 'affects g1'")
	campaign := chaosOn(t, b, "h1", "--for", "1s", "--only", fault)
	awaitOn(t, b, host, "! "+linkUp)
	onHost(t, b, host, "systemctl kill --kill-whom=main --signal=KILL hamgr-chaos")
	if _, out, err := wait(campaign); err != nil {
		t.Errorf("got %s and error %v, want the cluster to recover", out, err)
	}
	onHost(t, b, host, linkUp)
	nothingCut(t, b)
}
