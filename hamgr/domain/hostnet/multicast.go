package hostnet

import (
	"net"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"github.com/hamgr/hamgr/internal/ethernet"
)

// A switch that snoops IGMP and MLD keeps sending a guest's multicast traffic to its previous host, until the guest
// reports its groups again. Only virtio-net tells a guest that it has moved, so the host sends it a general query.
//
// The queries have the newest versions, because an older one would switch the guest to that version. Their source
// addresses never win the election of a querier, in case the guest is a router.

// querierMAC is the source of the queries. It is locally administered.
var querierMAC = net.HardwareAddr{0x02, 'h', 'a', 'm', 'g', 'r'}

// igmpQuery is a general query (RFC 3376, section 4.1) with its checksum. Like the MLD query, it asks for a report
// within 100 ms, and has the default robustness and query interval.
var igmpQuery = gopacket.Payload{0x11, 1, 0xec, 0x81, 0, 0, 0, 0, 2, 125, 0, 0}

// groupQueries returns the queries for IPv4 and IPv6. They must be sent only to the guest, not to the network.
func groupQueries() ([][]byte, error) {
	const routerAlert = 148
	igmp, err := ethernet.Frame(
		layers.Ethernet{SrcMAC: querierMAC, DstMAC: []byte{1, 0, 0x5e, 0, 0, 1}, EthernetType: layers.EthernetTypeIPv4},
		&layers.IPv4{
			Version: 4, TOS: 0xc0, TTL: 1, Protocol: layers.IPProtocolIGMP, SrcIP: net.IPv4zero, DstIP: net.IPv4allsys,
			Options: []layers.IPv4Option{{OptionType: routerAlert, OptionLength: 4, OptionData: []byte{0, 0}}},
		}, igmpQuery)
	if err != nil {
		return nil, err
	}
	ip := &layers.IPv6{
		Version: 6, HopLimit: 1, NextHeader: layers.IPProtocolIPv6HopByHop,
		SrcIP: net.ParseIP("fe80::ffff:ffff:ffff:ffff"), DstIP: net.IPv6linklocalallnodes,
	}
	hopByHop := gopacket.Payload{byte(layers.IPProtocolICMPv6), 0, 5, 2, 0, 0, 1, 0} // a router alert, and padding
	icmp := &layers.ICMPv6{TypeCode: layers.ICMPv6TypeMLDv1MulticastListenerQueryMessage << 8}
	_ = icmp.SetNetworkLayerForChecksum(ip) // fails only for layers other than IPv4 and IPv6
	allNodes := []byte{0x33, 0x33, 0, 0, 0, 1}
	mld, err := ethernet.Frame(
		layers.Ethernet{SrcMAC: querierMAC, DstMAC: allNodes, EthernetType: layers.EthernetTypeIPv6},
		ip, hopByHop, icmp, &layers.MLDv2MulticastListenerQueryMessage{
			MaximumResponseCode: 100, MulticastAddress: net.IPv6zero,
			QueriersRobustnessVariable: 2, QueriersQueryIntervalCode: 125,
		})
	return [][]byte{igmp, mld}, err
}
