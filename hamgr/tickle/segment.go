package tickle

import (
	"net/netip"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Header sizes and offsets for the socket filter, in bytes.
const (
	etherTypeOffset = 12
	etherSize       = 14
	ipv6Size        = 40
	tcpFlagsOffset  = 13

	// snapLength is how much of a frame is captured: the largest IPv4 header, and a TCP header without options.
	snapLength = etherSize + 60 + 20
)

// TCP flags.
const (
	fin = 1 << 0
	syn = 1 << 1
	rst = 1 << 2
	ack = 1 << 4
)

// Segment describes a TCP segment that a guest has sent.
type Segment struct {
	apiv1.Connection
	Opens  bool // SYN is set
	Closes bool // FIN or RST is set
}

// Filter returns a socket filter that captures the headers of TCP segments with any of the given flags. It misses
// segments that follow an IPv6 extension header.
func Filter(flags uint32) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: etherTypeOffset, Size: 2},
		bpf.JumpIf{Val: unix.ETH_P_IPV6, SkipTrue: 5},
		bpf.JumpIf{Val: unix.ETH_P_IP, SkipFalse: 10},
		// IPv4: check the protocol, and load the header length into X.
		bpf.LoadAbsolute{Off: etherSize + 9, Size: 1},
		bpf.JumpIf{Val: unix.IPPROTO_TCP, SkipFalse: 8},
		bpf.LoadMemShift{Off: etherSize},
		bpf.Jump{Skip: 3},
		// IPv6: check the next header, and load the header length into X.
		bpf.LoadAbsolute{Off: etherSize + 6, Size: 1},
		bpf.JumpIf{Val: unix.IPPROTO_TCP, SkipFalse: 4},
		bpf.LoadConstant{Dst: bpf.RegX, Val: ipv6Size},
		// TCP: check the flags.
		bpf.LoadIndirect{Off: etherSize + tcpFlagsOffset, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: flags, SkipFalse: 1},
		bpf.RetConstant{Val: snapLength},
		bpf.RetConstant{},
	}
}

// parse decodes a captured frame, which may be truncated after the fixed part of its TCP header. It returns false if
// the frame is not a TCP segment.
func parse(frame []byte) (Segment, bool) {
	p := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.DecodeOptions{Lazy: true, NoCopy: true})
	tcp, ok := p.TransportLayer().(*layers.TCP)
	if !ok || tcp.DataOffset == 0 { // gopacket returns an empty layer for a header that is too short
		return Segment{}, false
	}
	link, network := p.LinkLayer().LinkFlow(), p.NetworkLayer().NetworkFlow()
	guest, _ := netip.AddrFromSlice(network.Src().Raw())
	peer, _ := netip.AddrFromSlice(network.Dst().Raw())
	c := apiv1.Connection{
		Guest: netip.AddrPortFrom(guest, uint16(tcp.SrcPort)), MAC: link.Src().String(),
		Peer: netip.AddrPortFrom(peer, uint16(tcp.DstPort)), Via: link.Dst().String(),
	}
	return Segment{Connection: c, Opens: tcp.SYN, Closes: tcp.FIN || tcp.RST}, true
}
