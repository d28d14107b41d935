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
	if err := enlargeBuffer(c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// enlargeBuffer gives a socket a receive buffer of 4 MiB, whatever the system's limit is.
func enlargeBuffer(c *net.UDPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) {
		optionErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20)
	})
	return errors.Join(err, optionErr)
}

// dial calls connect through in, which runs it in the client's network.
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
