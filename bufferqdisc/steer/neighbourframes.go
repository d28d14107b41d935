package steer

import (
	"net"
	"net/netip"
	"slices"

	"github.com/hamgr/hamgr/internal/ethernet"
)

var announcement, linkLocal = ethernet.Announcement, ethernet.LinkLocal

// The source addresses of queries. No member or neighbour has them.
var (
	queryMAC = append(slices.Clone(net.HardwareAddr(Detour[:])), 0xff, 0)
	queryIP  = netip.AddrFrom4([4]byte{169, 254, 255, 254})
)

// query returns an ARP request or a neighbour solicitation for an address. probe affects only IPv4.
func query(a netip.Addr, probe bool) ([]byte, error) {
	if a.Is4() && !probe {
		return ethernet.ARPRequest(queryMAC, queryIP, a)
	}
	return ethernet.Probe(queryMAC, a)
}
