// Package sockets gives access to the file descriptors of connections, and creates private Unix sockets.
package sockets

import (
	"errors"
	"fmt"
	"net"
	"os"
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

// ListenUnix listens on a Unix socket that only its owner can use. It replaces the socket of a killed process.
func ListenUnix(path string) (net.Listener, error) {
	if old, err := os.Lstat(path); err == nil {
		if old.Mode()&os.ModeSocket == 0 {
			return nil, fmt.Errorf("%s exists and is not a socket", path)
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}
