package ethernet

import (
	"net"
	"net/netip"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
)

// Announcement returns a gratuitous ARP request (RFC 5227) or an unsolicited neighbour advertisement (RFC 4861, 7.2.6).
func Announcement(mac net.HardwareAddr, a netip.Addr) ([]byte, error) {
	if a.Is4() {
		return ARPRequest(mac, a, a)
	}
	// A router would lose its clients if it were advertised without the router flag. The flag does no harm to others.
	const router, override = 0x80, 0x20
	return icmpv6Multicast(mac, a, netip.IPv6LinkLocalAllNodes(), layers.ICMPv6TypeNeighborAdvertisement,
		&layers.ICMPv6NeighborAdvertisement{
			Flags: router | override, TargetAddress: a.AsSlice(),
			Options: layers.ICMPv6Options{{Type: layers.ICMPv6OptTargetAddress, Data: mac}},
		})
}

// Probe returns an ARP probe (RFC 5227, 2.1.1) or a neighbour solicitation, which the owner of an address answers to mac.
func Probe(mac net.HardwareAddr, a netip.Addr) ([]byte, error) {
	if a.Is4() {
		return ARPRequest(mac, netip.IPv4Unspecified(), a)
	}
	ip := a.As16()
	solicitedNode := netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, ip[13], ip[14], ip[15]}) // RFC 4291, 2.7.1
	return icmpv6Multicast(mac, netip.AddrFrom16(LinkLocal(mac)), solicitedNode, layers.ICMPv6TypeNeighborSolicitation,
		&layers.ICMPv6NeighborSolicitation{
			TargetAddress: a.AsSlice(),
			Options:       layers.ICMPv6Options{{Type: layers.ICMPv6OptSourceAddress, Data: mac}},
		})
}

// icmpv6Multicast returns the frame for a neighbour discovery message to a multicast group.
func icmpv6Multicast(
	mac net.HardwareAddr, source, group netip.Addr, icmpType uint8, message gopacket.SerializableLayer,
) ([]byte, error) {
	ip := &layers.IPv6{
		Version: 6, NextHeader: layers.IPProtocolICMPv6, HopLimit: 255, SrcIP: source.AsSlice(), DstIP: group.AsSlice(),
	}
	icmp := &layers.ICMPv6{TypeCode: layers.CreateICMPv6TypeCode(icmpType, 0)}
	_ = icmp.SetNetworkLayerForChecksum(ip) // fails only for layers other than IPv4 and IPv6

	groupMAC := append(net.HardwareAddr{0x33, 0x33}, ip.DstIP[12:]...) // RFC 2464, 7
	header := layers.Ethernet{SrcMAC: mac, DstMAC: groupMAC, EthernetType: layers.EthernetTypeIPv6}
	return Frame(header, ip, icmp, message)
}

// LinkLocal returns the IPv6 link-local address that is derived from a MAC (RFC 4291, appendix A).
func LinkLocal(mac net.HardwareAddr) [16]byte {
	return [16]byte{0xfe, 0x80, 8: mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]}
}
