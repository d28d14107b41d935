package input

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// connection holds the two ends of a TCP connection, with the sender of the packet first.
type connection = [2]netip.AddrPort

// TCP flags.
const fin, syn, rst = 1, 2, 4

// parseTCP returns the connection and the flags of a TCP frame. It does not recognize segments that follow an IPv6
// extension header. It runs for every copied packet, so it does not allocate.
func parseTCP(frame []byte) (c connection, flags byte, ok bool) {
	const ether, ip6, ports, atFlags = 14, 40, 4, 13
	if len(frame) < ether+20+atFlags+1 {
		return c, 0, false
	}
	ip := frame[ether:]
	var src, dst, tcp []byte
	firstFragment := binary.BigEndian.Uint16(ip[6:])&0x1fff == 0 // later IPv4 fragments have no ports
	switch kind := binary.BigEndian.Uint16(frame[12:]); {
	case kind == unix.ETH_P_IP && ip[9] == unix.IPPROTO_TCP && firstFragment:
		src, dst, tcp = ip[12:16], ip[16:20], ip[min(len(ip), 4*int(ip[0]&15)):]
	case kind == unix.ETH_P_IPV6 && ip[6] == unix.IPPROTO_TCP && len(ip) > ip6:
		src, dst, tcp = ip[8:24], ip[24:40], ip[ip6:]
	}
	if len(tcp) <= atFlags {
		return c, 0, false
	}
	for i, a := range [][]byte{src, dst} {
		addr, _ := netip.AddrFromSlice(a)
		c[i] = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(tcp[i*ports/2:]))
	}
	return c, tcp[atFlags], true
}
