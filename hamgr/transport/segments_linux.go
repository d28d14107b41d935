package transport

import (
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// maxSegmentSize is the TCP payload of the largest packet that every network carries: the minimum IPv6 MTU of 1280
// bytes (RFC 8200, section 5), less the IPv6 and TCP headers.
const maxSegmentSize = 1280 - 40 - 20

// smallSegments is a net.Dialer.Control function that makes both ends of the connection send small packets (TCP_MAXSEG
// in tcp(7)). TCP does not detect a switch that silently drops packets of the hosts' MTU. With small packets, the nodes
// can still communicate and report that problem.
func smallSegments(_, _ string, c syscall.RawConn) error {
	return sockets.Control(c, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, maxSegmentSize)
	})
}
