package netcheck

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestOnlyAddress checks that a cluster's first host chooses its address automatically if only one leads to other
// hosts.
func TestOnlyAddress(t *testing.T) {
	bridge.NewHost(t)
	addDevice(t, "eth0")
	addDevice(t, "virbr0")
	addAddress(t, "virbr0", "192.168.122.1/24", 0)
	if addr, err := OnlyAddress(); err == nil {
		t.Errorf("without an address: %s", addr)
	}

	addAddress(t, "eth0", "10.0.0.1/24", 0)
	if addr, err := OnlyAddress(); addr.String() != "10.0.0.1" || err != nil {
		t.Errorf("got %s, %v, want 10.0.0.1", addr, err)
	}
	addDevice(t, "eth1")
	addAddress(t, "eth1", "10.1.0.1/24", 0)
	if addr, err := OnlyAddress(); err == nil || !strings.Contains(err.Error(), "10.0.0.1 (eth0), 10.1.0.1 (eth1)") {
		t.Errorf("got %s, %v with two networks, want an error that lists both", addr, err)
	}

	eth1, err := netlink.LinkByName("eth1")
	check.Must(t, err)
	check.Must(t, netlink.RouteAdd(&netlink.Route{LinkIndex: eth1.Attrs().Index, Gw: []byte{10, 1, 0, 254}}))
	if addr, err := OnlyAddress(); addr.String() != "10.1.0.1" || err != nil {
		t.Errorf("with a default route: %s, %v", addr, err)
	}
	if err := CheckAddress(netip.MustParseAddr("10.0.0.2")); err == nil ||
		!strings.Contains(err.Error(), "not an address of this host") {
		t.Errorf("got %v, want an error that the address is not this host's", err)
	}
}
