package hostnet

import (
	"encoding/binary"
	"net"
	"slices"

	"golang.org/x/sys/unix"
)

var broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// rarpFrame returns a reverse ARP request in which mac asks for its own IP address.
func rarpFrame(mac net.HardwareAddr) []byte {
	const reverseRequest = 3
	return arpFrame(unix.ETH_P_RARP, reverseRequest, mac, mac, net.IPv4zero)
}

// gratuitousARPFrame returns an ARP request for the sender's own IP address, which updates its neighbours' caches.
func gratuitousARPFrame(mac net.HardwareAddr, ip net.IP) []byte {
	const request = 1
	return arpFrame(unix.ETH_P_ARP, request, mac, make(net.HardwareAddr, 6), ip)
}

// arpFrame returns a broadcast frame with an ARP (RFC 826) or RARP packet, padded to Ethernet's minimum of 60 bytes.
func arpFrame(etherType, operation uint16, sender, target net.HardwareAddr, ip net.IP) []byte {
	b := binary.BigEndian.AppendUint16(slices.Concat[[]byte](broadcast, sender), etherType)
	b = append(b, 0, 1, 8, 0, 6, 4) // the types and lengths of Ethernet and IPv4 addresses
	b = binary.BigEndian.AppendUint16(b, operation)
	b = slices.Concat[[]byte](b, sender, ip.To4(), target, ip.To4())
	return append(b, make([]byte, 60-len(b))...)
}
