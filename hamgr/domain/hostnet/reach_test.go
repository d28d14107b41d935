package hostnet

import (
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
)

// TestUnreachable checks that each change to the host's network that makes a guest unreachable is reported with
// advice, and that a reachable guest is not reported.
func TestUnreachable(t *testing.T) {
	host := bridge.NewHost(t)
	must, link := host.Must, host.Link
	host.Bridge("br0")
	host.Tap("vnet0", "br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	must(netlink.LinkSetUp(link("switch")))
	must(bridge.PlugIn("br0", "eth1"))
	for _, other := range []string{"vnet7", TapPrefix + "000000000"} { // the taps of other guests
		host.Tap(other, "br0")
	}
	host.Tap("named-by-owner", "br0")
	must(netlink.LinkSetHardwareAddr(link("named-by-owner"), []byte{0xfe, 0x54, 0, 1, 2, 3}))
	address, err := netlink.ParseAddr("192.0.2.1/24")
	must(err)

	n := NIC{Tap: "vnet0", Bridge: "br0"}
	for _, c := range []struct {
		what string
		do   func()
		want string // part of the report; empty if there is none
	}{
		{"all is well", func() {}, ""},
		{"the cable is pulled", func() { must(netlink.LinkSetDown(link("switch"))) }, "ip link set eth1 up"},
		{"no uplink", func() { must(netlink.LinkSetNoMaster(link("eth1"))) }, "ip link set DEVICE master br0"},
		{"the host routes", func() { must(netlink.AddrAdd(link("br0"), address)) }, ""},
		{"the bridge is down", func() { must(netlink.LinkSetDown(link("br0"))) }, "ip link set br0 up"},
		{"the tap is down", func() {
			must(netlink.LinkSetUp(link("br0")))
			must(netlink.LinkSetDown(link("vnet0")))
		}, "ip link set vnet0 up"},
		{"the tap was taken out", func() {
			must(netlink.LinkSetUp(link("vnet0")))
			must(netlink.LinkSetNoMaster(link("vnet0")))
		}, "ip link set vnet0 master br0"},
		{"libvirt had configured its port", func() { n.Configured = true }, "restart the guest"},
		{"the bridge is gone", func() { must(netlink.LinkDel(link("br0"))) }, "its bridge br0 no longer exists"},
		{"libvirt does not know where it leads", func() { n.Bridge = "" }, ""},
		{"the guest has ended", func() { n.Tap = "vnet1" }, ""},
	} {
		c.do()
		reach := Reach{Guest: "g1", NICs: []NIC{n}}
		got, err := reach.Look(t.Context(), nil)
		if err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q (%v), want %q", c.what, got, err, c.want)
		}
		reach.Close()
	}
}
