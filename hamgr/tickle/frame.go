package tickle

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Places and sizes in Ethernet, IP and TCP.
const (
	ethernet, ipv4, ipv6, tcp = 14, 20, 40, 20

	etherType = 12
	flagsAt   = 13 // in TCP
	fin       = 1 << 0
	syn       = 1 << 1
	rst       = 1 << 2
	ack       = 1 << 4
	fragment  = 0x1fff // its offset, in IPv4
	snapped   = ethernet + 60 + tcp
)

var be = binary.BigEndian

// Segment is one that a guest has sent.
type Segment struct {
	apiv1.Connection
	Opens, Closes bool
}

// filter passes the headers of TCP segments that have one of these flags. Those behind extension headers of IPv6 are missed.
func filter(flags uint32) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: etherType, Size: 2},
		bpf.JumpIf{Val: unix.ETH_P_IPV6, SkipTrue: 5},
		bpf.JumpIf{Val: unix.ETH_P_IP, SkipFalse: 10},
		bpf.LoadAbsolute{Off: ethernet + 9, Size: 1},
		bpf.JumpIf{Val: unix.IPPROTO_TCP, SkipFalse: 8},
		bpf.LoadMemShift{Off: ethernet},
		bpf.Jump{Skip: 3},
		bpf.LoadAbsolute{Off: ethernet + 6, Size: 1},
		bpf.JumpIf{Val: unix.IPPROTO_TCP, SkipFalse: 4},
		bpf.LoadConstant{Dst: bpf.RegX, Val: ipv6},
		bpf.LoadIndirect{Off: ethernet + flagsAt, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: flags, SkipFalse: 1},
		bpf.RetConstant{Val: snapped},
		bpf.RetConstant{},
	}
}

// parse reads the headers of a frame, which may be cut off after them.
func parse(frame []byte) (s Segment, ok bool) {
	if len(frame) < ethernet+ipv4 {
		return s, false
	}
	var addrs []byte
	ip, header := frame[ethernet:], 0
	switch kind := be.Uint16(frame[etherType:]); {
	case kind == unix.ETH_P_IP && ip[9] == unix.IPPROTO_TCP && be.Uint16(ip[6:])&fragment == 0:
		addrs, header = ip[12:20], int(ip[0]&0xf)*4
	case kind == unix.ETH_P_IPV6 && ip[6] == unix.IPPROTO_TCP && len(ip) >= ipv6:
		addrs, header = ip[8:40], ipv6
	}
	if header < ipv4 || len(ip) <= header+flagsAt {
		return s, false
	}
	from, _ := netip.AddrFromSlice(addrs[:len(addrs)/2])
	to, _ := netip.AddrFromSlice(addrs[len(addrs)/2:])
	segment := ip[header:]
	s.Guest, s.Peer = netip.AddrPortFrom(from, be.Uint16(segment)), netip.AddrPortFrom(to, be.Uint16(segment[2:]))
	s.Via, s.MAC = net.HardwareAddr(frame[:6]).String(), net.HardwareAddr(frame[6:12]).String()
	s.Opens, s.Closes = segment[flagsAt]&syn != 0, segment[flagsAt]&(fin|rst) != 0
	return s, true
}

// Frame is the tickle ACK of a connection. Its sequence and acknowledgement numbers are zero.
func Frame(c apiv1.Connection) ([]byte, error) {
	via, viaErr := net.ParseMAC(c.Via)
	own, ownErr := net.ParseMAC(c.MAC)
	if errors.Join(viaErr, ownErr) != nil || len(via)+len(own) != etherType || !sameFamily(c) {
		return nil, errors.New("tickle: a connection needs two Ethernet addresses, and two IP addresses of one family")
	}
	addrs := append(c.Guest.Addr().AsSlice(), c.Peer.Addr().AsSlice()...)
	segment := make([]byte, tcp)
	be.PutUint16(segment, c.Guest.Port())
	be.PutUint16(segment[2:], c.Peer.Port())
	segment[12], segment[flagsAt] = tcp/4<<4, ack
	be.PutUint16(segment[14:], 1024) // the window
	be.PutUint16(segment[16:], checksum(addrs, []byte{0, unix.IPPROTO_TCP, 0, tcp}, segment))

	const hops = 64
	kind, ip := uint16(unix.ETH_P_IPV6), append([]byte{6 << 4, 0, 0, 0, 0, tcp, unix.IPPROTO_TCP, hops}, addrs...)
	if c.Guest.Addr().Is4() {
		kind, ip = unix.ETH_P_IP, append([]byte{4<<4 | ipv4/4, 0, 0, ipv4 + tcp, 0, 0, 0x40, 0, hops, unix.IPPROTO_TCP, 0, 0}, addrs...)
		be.PutUint16(ip[10:], checksum(ip))
	}
	return append(append(be.AppendUint16(append(via, own...), kind), ip...), segment...), nil
}

func sameFamily(c apiv1.Connection) bool {
	return c.Guest.IsValid() && c.Guest.Addr().BitLen() == c.Peer.Addr().BitLen()
}

// checksum is that of RFC 1071, over parts of even lengths.
func checksum(parts ...[]byte) uint16 {
	sum := uint32(0)
	for _, part := range parts {
		for ; len(part) > 0; part = part[2:] {
			sum += uint32(be.Uint16(part))
		}
	}
	for sum>>16 != 0 {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}
