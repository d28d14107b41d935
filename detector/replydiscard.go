package detector

import (
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// discardReply removes one reply from a sending socket without blocking, so that the host does not count receive buffer
// overflows. Reading also clears the socket's pending error, so it reports whether a heartbeat was refused.
func discardReply(conn net.Conn) (refused bool) {
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // This fails only if the socket is closed.
		_, err = unix.Read(int(fd), make([]byte, 1))
	})
	return errors.Is(err, unix.ECONNREFUSED)
}
