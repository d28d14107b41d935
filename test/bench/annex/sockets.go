package annex

import (
	"errors"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// connect opens a socket to a function, with the same port at both ends. Its buffer can hold all packets in flight.
func connect(peer net.IP, port int) (*net.UDPConn, error) {
	c, err := net.DialUDP("udp", &net.UDPAddr{Port: port}, &net.UDPAddr{IP: peer, Port: port})
	if err != nil {
		return nil, err
	}
	raw, err := c.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20) })
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func dial(in func(func() error) error, peer net.IP, port int) (c *net.UDPConn, err error) {
	err = in(func() (err error) {
		c, err = connect(peer, port)
		return err
	})
	return c, err
}

// roundTrip sends a packet, and overwrites it with the reply.
func roundTrip(c net.Conn, packet []byte) (time.Duration, error) {
	sent := time.Now()
	_ = c.SetDeadline(sent.Add(patience))
	if _, err := c.Write(packet); err != nil {
		return 0, err
	}
	_, err := io.ReadFull(c, packet)
	return time.Since(sent), err
}
