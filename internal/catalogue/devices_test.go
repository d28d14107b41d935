package catalogue

import (
	"net"
	"reflect"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestDescribe(t *testing.T) {
	address := func(index int, ip string) netlink.Addr {
		return netlink.Addr{LinkIndex: index, IPNet: &net.IPNet{IP: net.ParseIP(ip)}}
	}
	addresses := []netlink.Addr{address(1, "192.0.2.1"), address(2, "fe80::1")}
	routes := []netlink.Route{
		{LinkIndex: 1, Gw: net.ParseIP("192.0.2.254")}, {LinkIndex: 2},
		{MultiPath: []*netlink.NexthopInfo{{LinkIndex: 4}}}, {LinkIndex: 5, Via: &netlink.Via{}},
	}

	type attrs = netlink.LinkAttrs
	mac := net.HardwareAddr{0xfe, 0x54, 0, 0, 0, 1}
	for _, c := range []struct {
		link netlink.Link
		want device
	}{
		{
			&netlink.Bridge{LinkAttrs: attrs{Name: "br0", Index: 1, Flags: net.FlagUp, HardwareAddr: mac}},
			device{name: "br0", index: 1, up: true, bridge: true, addresses: ips("192.0.2.1"), gateway: true},
		},
		{&netlink.Tuntap{LinkAttrs: attrs{Index: 2, HardwareAddr: mac}}, device{index: 2, guestTap: true}},
		{&netlink.Tuntap{LinkAttrs: attrs{Index: 3, MasterIndex: 1}}, device{index: 3, master: 1}},
		{
			&netlink.Vlan{LinkAttrs: attrs{Index: 4, ParentIndex: 1, NetNsID: -1}},
			device{index: 4, parent: 1, gateway: true},
		},
		{&netlink.Veth{LinkAttrs: attrs{Index: 5, ParentIndex: 1}}, device{index: 5, gateway: true}},
	} {
		if got := describe(c.link, addresses, routes); !reflect.DeepEqual(got, c.want) {
			t.Errorf("got %+v, want %+v", got, c.want)
		}
	}
}

func TestHostDevicesIncludeLoopback(t *testing.T) {
	list, err := hostDevices()
	must(t, err)
	if !slices.ContainsFunc(list, func(d device) bool { return slices.ContainsFunc(d.addresses, net.IP.IsLoopback) }) {
		t.Errorf("got %+v, want a device with a loopback address", list)
	}
}
