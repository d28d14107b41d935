package hostnet

import (
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/bridge"
)

// TestCheckBridges checks that whatever would make a guest unreachable on another host is found before the guest
// moves.
func TestCheckBridges(t *testing.T) {
	backup := bridge.NewHost(t)
	must, named := backup.Must, backup.Link
	backup.Bridge("br0")
	primary := bridge.NewHost(t)
	primary.Bridge("br0")
	primary.Tap("vnet0", "br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "eth1",
		PeerNamespace: netlink.NsFd(backup.Space)}))
	must(bridge.PlugIn("br0", "eth1"))
	backup.Enter()
	must(netlink.LinkSetUp(named("eth1")))
	must(bridge.PlugIn("br0", "eth1"))

	primary.Enter()
	theirs, err := Bridges(t.Context(), []NIC{{Tap: "vnet0", Bridge: "br0", LibvirtNetwork: "lan"}})
	if err != nil || len(theirs) != 1 || theirs[0].MAC == "" || theirs[0].Filters != "" || theirs[0].Network != "lan" {
		t.Fatalf("got the bridges %+v (%v), want one of the network lan that sends probes and has no filters", theirs, err)
	}

	backup.Enter()
	hears := func(what string, want int) {
		t.Helper()
		deaf, err := CheckBridges(t.Context(), apiv1.BridgeCheck{Host: "h1", Bridges: theirs, Hear: true})
		if err != nil || len(deaf) != want {
			t.Errorf("%s: got the findings %q (%v), want %d", what, deaf, err, want)
		}
	}
	hears("the same network", 0)

	for _, c := range []struct {
		what string
		do   func()
		want string
	}{
		{"the same", func() {}, ""},
		{"a firewall", func() { forward(t, "bridge", "drop") }, "may make it unreachable: a bridge filter"},
		{"a smaller MTU", func() {
			forward(t, "bridge", "accept")
			must(netlink.LinkSetMTU(named("br0"), 1400))
		}, "an MTU of 1400 on br0, but h1 has 1500"},
		{"another network", func() {
			must(netlink.LinkSetMTU(named("br0"), 1500))
			must(netlink.LinkSetNoMaster(named("eth1")))
			must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth2"), PeerName: "elsewhere"}))
			must(netlink.LinkSetUp(named("elsewhere")))
			must(bridge.PlugIn("br0", "eth2"))
		}, "br0 receives none of the probes that h1 sends from its br0; check that the switch has eth2 in the same VLAN"},
		{"no way out", func() { must(netlink.LinkSetNoMaster(named("eth2"))) }, "has no uplink"},
	} {
		c.do()
		got, err := CheckBridges(t.Context(), apiv1.BridgeCheck{Host: "h1", Bridges: theirs})
		all := got.String()
		if err != nil || !strings.Contains(all, c.want) || (all == "") != (c.want == "") || len(got) > 1 {
			t.Errorf("%s: got the findings %q (%v), want %q", c.what, got, err, c.want)
		}
	}
}
