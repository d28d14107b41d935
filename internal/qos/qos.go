// Package qos marks the packets of a socket, so that the host's queueing discipline and the switches can prioritise
// them.
package qos

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// Class is a traffic class.
type Class struct {
	DSCP     int // for the network (RFC 2474)
	Priority int // for the host's queueing discipline (SO_PRIORITY)
}

var (
	// Heartbeat is for small packets whose delay would look like a host failure. Its code point is CS6.
	Heartbeat = Class{DSCP: 48, Priority: 6}
	// Default is the class of a new socket. Checkpoints use it, because they can saturate a link and must not starve
	// Raft or the host's other traffic.
	Default = Class{}
	// Bulk is for traffic that should yield to all other traffic. Its code point is Lower Effort (RFC 8622), which
	// switches that do not know it treat like Default.
	Bulk = Class{DSCP: 1, Priority: 2}
)

// Set assigns a class to a TCP or UDP connection. The connection may be wrapped in layers that have a NetConn method,
// such as TLS.
func Set(conn net.Conn, class Class) error {
	if err := sockets.ControlConn(conn, class.apply); err != nil {
		return fmt.Errorf("set traffic class: %w", err)
	}
	return nil
}

// probeBuffer is large enough for the probes that wait for the link-layer addresses of many unreachable peers.
const probeBuffer = 16 << 20

// PrepareProbes prepares a UDP socket that sends probes or their replies to several peers, as far as it can. They get
// the class of heartbeats, and those that are queued for an unreachable peer do not block the others.
func PrepareProbes(fd int) {
	_ = Heartbeat.apply(fd)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, probeBuffer)
}

func (c Class) apply(fd int) error {
	family, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN)
	if family == unix.AF_INET6 {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_TCLASS, c.DSCP<<2)
	}
	// IP_TOS also applies to IPv4 traffic on an IPv6 socket. It overwrites the priority, so it must be set first.
	return errors.Join(err,
		unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TOS, c.DSCP<<2),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, c.Priority))
}
