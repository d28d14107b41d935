package transport

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxSegmentSize is the TCP payload of the largest packet that every network carries: the minimum IPv6 MTU of 1280
// bytes (RFC 8200, section 5), less the IPv6 and TCP headers.
const maxSegmentSize = 1280 - 40 - 20

// smallSegments is a net.Dialer.Control function that makes both ends of the connection send small packets (TCP_MAXSEG
// in tcp(7)). TCP does not detect a switch that silently drops packets of the hosts' MTU. With small packets, the nodes
// can still communicate and report that problem.
func smallSegments(_, _ string, c syscall.RawConn) (err error) {
	controlErr := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, maxSegmentSize)
	})
	return errors.Join(controlErr, err)
}
