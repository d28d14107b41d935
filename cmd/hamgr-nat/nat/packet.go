package nat

import "encoding/binary"

// IP protocol numbers.
const (
	icmp = 1
	tcp  = 6
	udp  = 17
)

// The layout of an IPv4 header (RFC 791), in bytes.
const (
	ipProtocolOffset = 9
	ipChecksumOffset = 10
	ipAddressOffset  = 12 // the source, followed by the destination
	minIPHeaderLen   = 20
)

// The two ends of a packet, for End and SetEnd.
const (
	Source      = 0
	Destination = 1
)

// Endpoint is one end of a flow. For an ICMP echo, Port is the identifier.
type Endpoint struct {
	Addr  [4]byte
	Port  uint16
	Proto uint8
}

// Packet is an IPv4 packet. Its other methods may be called only if OK returns true.
type Packet []byte

// minHeaderLen is the length of the shortest header of each supported protocol.
var minHeaderLen = map[uint8]int{icmp: 8, tcp: 20, udp: 8}

// checksumOffset is the position of the checksum in each protocol's header.
var checksumOffset = map[uint8]int{icmp: 2, tcp: 16, udp: 6}

// OK reports whether the packet is TCP, UDP, or an ICMP echo request or reply. It rejects fragments, because only the
// first one contains the ports.
func (p Packet) OK() bool {
	if len(p) < minIPHeaderLen || p[0]>>4 != 4 || p.headerLen() < minIPHeaderLen || p.isFragment() {
		return false
	}
	least, known := minHeaderLen[p.proto()]
	if !known || len(p) < p.headerLen()+least {
		return false
	}
	return p.proto() != icmp || p.isEcho()
}

func (p Packet) headerLen() int { return int(p[0]&15) * 4 }

func (p Packet) proto() uint8 { return p[ipProtocolOffset] }

// isFragment checks the more-fragments flag and the fragment offset.
func (p Packet) isFragment() bool { return p[6]&0x3f|p[7] != 0 }

// isEcho reports whether the ICMP type is 8 (echo request) or 0 (echo reply).
func (p Packet) isEcho() bool { return p[p.headerLen()]&^8 == 0 }

func (p Packet) addr(which int) []byte { return p[ipAddressOffset+4*which:][:4] }

// port returns the bytes of the Source or Destination port, or of the identifier of an ICMP echo.
func (p Packet) port(which int) []byte {
	if p.proto() == icmp {
		return p[p.headerLen()+4:][:2]
	}
	return p[p.headerLen()+2*which:][:2]
}

// End returns the packet's Source or Destination.
func (p Packet) End(which int) Endpoint {
	return Endpoint{[4]byte(p.addr(which)), binary.BigEndian.Uint16(p.port(which)), p.proto()}
}

// SetEnd rewrites the packet's Source or Destination, and updates the checksums.
func (p Packet) SetEnd(which int, e Endpoint) {
	addr, port := p.addr(which), p.port(which)
	checksum := p[p.headerLen()+checksumOffset[p.proto()]:]
	oldSum, newSum := wordSum(addr), wordSum(e.Addr[:])
	updateChecksum(p[ipChecksumOffset:], oldSum, newSum)
	if p.proto() == icmp { // the ICMP checksum does not cover the addresses
		oldSum, newSum = 0, 0
	}
	if p.proto() != udp || binary.BigEndian.Uint16(checksum) != 0 { // in UDP, zero means no checksum
		updateChecksum(checksum, oldSum+wordSum(port), newSum+uint32(e.Port))
	}
	copy(addr, e.Addr[:])
	binary.BigEndian.PutUint16(port, e.Port)
}

// wordSum adds up b as 16-bit words.
func wordSum(b []byte) (sum uint32) {
	for ; len(b) > 1; b = b[2:] {
		sum += uint32(binary.BigEndian.Uint16(b))
	}
	return sum
}

// updateChecksum adjusts the checksum in field after up to three words that add up to oldSum were replaced with words
// that add up to newSum (RFC 1624).
func updateChecksum(field []byte, oldSum, newSum uint32) {
	// 3*0xffff is zero in one's complement arithmetic, and keeps the subtraction from underflowing.
	sum := uint32(^binary.BigEndian.Uint16(field)) + newSum + 3*0xffff - oldSum
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(field, ^uint16(sum))
}
