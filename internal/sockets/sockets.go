// Package sockets gives access to the file descriptors of connections, reads until a deadline, and creates private Unix
// sockets.
package sockets

import (
	"errors"
	"fmt"
	"net"
	"syscall"
)

// Control calls f with the file descriptor of a socket.
func Control(raw syscall.RawConn, f func(fd int) error) (err error) {
	controlErr := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(controlErr, err)
}

// ControlConn is like Control for a connection, which may be wrapped in layers that have a NetConn method, such as TLS.
func ControlConn(conn net.Conn, f func(fd int) error) error {
	switch c := conn.(type) {
	case interface{ NetConn() net.Conn }:
		return ControlConn(c.NetConn(), f)
	case syscall.Conn:
		raw, err := c.SyscallConn()
		if err != nil {
			return err
		}
		return Control(raw, f)
	}
	return fmt.Errorf("%T is not a socket", conn)
}
