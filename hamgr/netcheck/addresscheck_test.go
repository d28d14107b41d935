package netcheck

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestLease checks that hamgr check warns about an address that a DHCP server may reassign. Being the second address in
// its network is not a fault.
func TestLease(t *testing.T) {
	bridge.NewHost(t)
	addDevice(t, "eth0")
	addAddress(t, "eth0", "10.0.0.1/24", 0)
	leased, err := netlink.ParseAddr("10.0.0.2/24")
	check.Must(t, err)
	leased.ValidLft, leased.PreferedLft = 3600, 3600
	check.Must(t, netlink.AddrAdd(bridge.ByName(t, "eth0"), leased))
	if rows := checkLease("10.0.0.1"); len(rows) != 0 {
		t.Errorf("got %+v for a static address, want no rows", rows)
	}
	if rows := checkLease("10.0.0.2"); len(rows) != 1 || !rows[0].OK ||
		!strings.Contains(rows[0].Advice, "reserve the address") {
		t.Errorf("got %+v for a lease, want advice to reserve the address", rows)
	}
	if err := CheckAddress(netip.MustParseAddr("10.0.0.2")); err != nil {
		t.Errorf("a host may join with a lease: %v", err)
	}
}
