package sockets

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// TCPInfo returns the kernel's counters and estimates for a TCP connection (TCP_INFO in tcp(7)). They are all zero for
// any other connection, and for one that is closed.
func TCPInfo(conn net.Conn) (info unix.TCPInfo) {
	_ = ControlConn(conn, func(fd int) error {
		got, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			info = *got
		}
		return err
	})
	return info
}

// ShortestRoundTrip returns the shortest round trip of a TCP connection's last five minutes, or 0 if it has none.
func ShortestRoundTrip(conn net.Conn) time.Duration {
	if info := TCPInfo(conn); info.Rtt > 0 {
		return time.Duration(info.Min_rtt) * time.Microsecond
	}
	return 0
}

// CongestionControl returns the name of a TCP connection's congestion control, or "" for any other or a closed one.
func CongestionControl(conn net.Conn) (name string) {
	_ = ControlConn(conn, func(fd int) (err error) {
		name, err = unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		return err
	})
	return name
}

// SetCongestionControl changes the congestion control of a TCP connection.
func SetCongestionControl(conn net.Conn, name string) error {
	return ControlConn(conn, func(fd int) error {
		return unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name)
	})
}
