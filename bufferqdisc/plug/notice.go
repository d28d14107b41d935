package plug

import (
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/tapdev"
)

// newNotice makes a packet socket that receives what the guest sends. It keeps the first octet of one or two packets, so that it can be
// waited for, and the kernel drops the rest. What the plug has released does not come by again (skb_skip_tc_classify,
// net/core/dev.c).
func newNotice(ifindex int) (fd int, err error) {
	return tapdev.Socket(ifindex, []bpf.Instruction{bpf.RetConstant{Val: 1}}, // octet of each packet
		tapdev.Option{unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1}, tapdev.Option{unix.SOL_SOCKET, unix.SO_RCVBUF, 1}) // the least
}

// forget is for the end of an epoch: what the socket has received belongs to it.
func forget(notice int) {
	var b [1]byte
	for {
		if _, err := unix.Read(notice, b[:]); err != nil && err != unix.EINTR {
			return
		}
	}
}

// Packets returns the number of packets that the guest has sent. The notice socket counts even those that it drops, and
// resets its counter whenever that is read.
func (p *Port) Packets() uint64 {
	if s, err := unix.GetsockoptTpacketStats(p.notice, unix.SOL_PACKET, unix.PACKET_STATISTICS); err == nil {
		p.packets += uint64(s.Packets)
	}
	return p.packets
}
