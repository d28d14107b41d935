package input

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// openSocket opens a tunnel socket on a free port. It accepts only datagrams from the same port number at the address
// from, which is the primary's.
func openSocket(listen, from netip.Addr) (*net.UDPConn, error) {
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(listen, 0)))
	if err != nil {
		return nil, err
	}
	var peer unix.Sockaddr = &unix.SockaddrInet6{Addr: from.As16(), Port: int(portOf(c))}
	if from.Is4() {
		peer = &unix.SockaddrInet4{Addr: from.As4(), Port: int(portOf(c))}
	}

	raw, err := c.SyscallConn()
	if err == nil {
		controlErr := raw.Control(func(fd uintptr) {
			err = errors.Join(
				unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer),
				unix.Connect(int(fd), peer),
			)
		})
		err = errors.Join(controlErr, err)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("UDP socket on %s for %s: %w", listen, from, err)
	}
	return c, nil
}

func portOf(c *net.UDPConn) uint16 { return c.LocalAddr().(*net.UDPAddr).AddrPort().Port() }
