package steer

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/mdlayher/packet"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// This file sends ARP and neighbour discovery messages on behalf of a group's members, which all have the same IP
// addresses. Only one member is visible to the network at a time, and the others are hidden; see the package comment.

// Announcements are repeated, because switches and hosts may lose one.
const (
	announceCount    = 3
	announceInterval = 100 * time.Millisecond
)

// Announce tells a tap's network, by ARP and neighbour discovery, that addrs now belong to mac. Call it when a member
// stops being hidden. The frames are sent through the tap's bridge, because the guest's own output may be buffered.
func Announce(tap string, mac net.HardwareAddr, addrs []netip.Addr) error {
	if len(mac) != 6 {
		return fmt.Errorf("announce %s: no Ethernet address: %q", tap, mac)
	}
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	t, err := hook.Lookup(h, tap)
	if err != nil {
		return err
	}
	bridge, err := bridgeOf(h, t)
	if err != nil {
		return fmt.Errorf("at %s: %w", tap, err)
	}
	if err := AnnounceAt(bridge, mac, addrs); err != nil {
		return fmt.Errorf("at %s: %w", tap, err)
	}
	return nil
}

// AnnounceAt is like Announce, but sends the frames through the network interface with the index link.
func AnnounceAt(link int, mac net.HardwareAddr, addrs []netip.Addr) error {
	for i := range announceCount {
		if i > 0 {
			time.Sleep(announceInterval)
		}
		err := sendEach(link, addrs, func(a netip.Addr) ([]byte, error) { return announcement(mac, a) })
		if err != nil {
			return fmt.Errorf("announce: %w", err)
		}
	}
	return nil
}

// Ask asks the guest behind a tap whether it has the given addresses. A hidden member replies like any other. Its
// replies do not reach the network, but Tables.Addresses lists them.
//
// Some guests reply only to senders in their own subnet. If probe is true, Ask sends ARP probes (RFC 5227, 2.1.1),
// which have no sender address and which all guests answer. A guest that is itself probing for the address would
// mistake that for a conflict, so probe only guests that have been up for a while.
func Ask(tap string, addrs []netip.Addr, probe bool) error {
	link, err := rtnl.Interface(tap)
	if err != nil {
		return fmt.Errorf("ask at %s: %w", tap, err)
	}
	if err := sendEach(link.Index, addrs, func(a netip.Addr) ([]byte, error) { return query(a, probe) }); err != nil {
		return fmt.Errorf("ask at %s: %w", tap, err)
	}
	return nil
}

// sendEach builds one frame for each address, and sends it through the network interface with the index link.
func sendEach(link int, addrs []netip.Addr, build func(netip.Addr) ([]byte, error)) error {
	conn, err := packet.Listen(&net.Interface{Index: link}, packet.Raw, 0, nil) // protocol 0 receives nothing
	if err != nil {
		return fmt.Errorf("open a packet socket (needs CAP_NET_RAW): %w", err)
	}
	defer conn.Close()
	for _, a := range addrs {
		frame, err := build(a.Unmap())
		if err != nil {
			return fmt.Errorf("build a frame for %s: %w", a, err)
		}
		if _, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]}); err != nil {
			return fmt.Errorf("send a frame for %s: %w", a, err)
		}
	}
	return nil
}

// announcement returns a gratuitous ARP request (RFC 5227) or an unsolicited neighbour advertisement (RFC 4861, 7.2.6).
func announcement(mac net.HardwareAddr, a netip.Addr) ([]byte, error) {
	if a.Is4() {
		return ethernet.ARPRequest(mac, a, a)
	}
	// A router would lose its clients if it were advertised without the router flag. The flag does no harm to others.
	const router, override = 0x80, 0x20
	return icmpv6Multicast(mac, a, netip.IPv6LinkLocalAllNodes(), layers.ICMPv6TypeNeighborAdvertisement,
		&layers.ICMPv6NeighborAdvertisement{
			Flags: router | override, TargetAddress: a.AsSlice(),
			Options: layers.ICMPv6Options{{Type: layers.ICMPv6OptTargetAddress, Data: mac}},
		})
}

// The source addresses of queries. No member or neighbour has them.
var (
	queryMAC = append(slices.Clone(net.HardwareAddr(Detour[:])), 0xff, 0)
	queryIP  = netip.AddrFrom4([4]byte{169, 254, 255, 254})
)

// query returns an ARP request or a neighbour solicitation for an address. probe affects only IPv4.
func query(a netip.Addr, probe bool) ([]byte, error) {
	switch {
	case a.Is4() && probe:
		return ethernet.ARPRequest(queryMAC, netip.IPv4Unspecified(), a)
	case a.Is4():
		return ethernet.ARPRequest(queryMAC, queryIP, a)
	}
	ip := a.As16()
	solicitedNode := netip.AddrFrom16([16]byte{0xff, 2, 11: 1, 0xff, ip[13], ip[14], ip[15]}) // RFC 4291, 2.7.1
	source := netip.AddrFrom16(linkLocal(queryMAC))
	return icmpv6Multicast(queryMAC, source, solicitedNode, layers.ICMPv6TypeNeighborSolicitation,
		&layers.ICMPv6NeighborSolicitation{
			TargetAddress: a.AsSlice(),
			Options:       layers.ICMPv6Options{{Type: layers.ICMPv6OptSourceAddress, Data: queryMAC}},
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
	return ethernet.Frame(header, ip, icmp, message)
}

// linkLocal returns the IPv6 link-local address that is derived from a MAC (RFC 4291, appendix A).
func linkLocal(mac net.HardwareAddr) [16]byte {
	return [16]byte{0xfe, 0x80, 8: mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]}
}
