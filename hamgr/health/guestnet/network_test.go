package guestnet

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

func TestNetworksOf(t *testing.T) {
	got := networksOf([]hostnet.NIC{
		{Bridge: "br0"}, {Bridge: "virbr0", HostLocal: true}, {Tap: "routed"},
		{Bridge: "br2", LibvirtNetwork: "lan", Port: hostnet.Port{VLAN: 5}},
		{Bridge: "br1", Port: hostnet.Port{VLAN: 30, Trunk: "20,30"}}, {Bridge: "br0"},
	})
	if want := []string{"br0", "br1/vlan20", "br1/vlan30", "libvirt/lan/vlan5"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	got = networksOf([]hostnet.NIC{{Bridge: "br0", Port: hostnet.Port{Trunk: "1,2,3,4,5,6,7,8,9"}}})
	if len(got) != maxTrunkVLANs {
		t.Errorf("got %v, want %d networks", got, maxTrunkVLANs)
	}
}

func TestLimitToVLAN(t *testing.T) {
	type port = hostnet.Port
	for _, c := range []struct {
		vlan      int
		nic, want hostnet.NIC
	}{
		{0, hostnet.NIC{Filtered: true}, hostnet.NIC{Filtered: true}},
		{20, hostnet.NIC{Port: port{VLAN: 20, Trunk: "30"}}, hostnet.NIC{Port: port{VLAN: 20}}},
		{20, hostnet.NIC{Port: port{Trunk: "20,30"}}, hostnet.NIC{Port: port{Trunk: "20"}}},
		{30, hostnet.NIC{Port: port{VLAN: 20, Trunk: "30"}}, hostnet.NIC{Port: port{Trunk: "30"}, Filtered: true}},
	} {
		if got := limitToVLAN(c.nic, c.vlan); got != c.want {
			t.Errorf("VLAN %d of %+v: got %+v, want %+v", c.vlan, c.nic, got, c.want)
		}
	}
}

func FuzzParseNetwork(f *testing.F) {
	f.Add("br0", false, uint16(0))
	f.Add("vlan20", true, uint16(0))
	f.Add("my lan", true, uint16(20))
	f.Fuzz(func(t *testing.T, name string, libvirt bool, vlan uint16) {
		want := network{name, libvirt, int(vlan)}
		ambiguous := strings.Contains(name, "/") || name == "libvirt"
		if got := parseNetwork(want.String()); got != want && !ambiguous {
			t.Errorf("got %#v, want %#v", got, want)
		}
	})
}
