package transport

import (
	"net"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// ClosedByPeer reports whether the local kernel knows that the peer has closed or reset the connection. It reads
// nothing, and unread data does not affect the result.
//
// A backup host closes its connection when it takes over the guest, so a primary calls this before it releases output
// for an old commit. If the state cannot be determined, the result is true: no output is released, and the managers
// decide.
func ClosedByPeer(conn net.Conn) bool {
	closed := true
	err := sockets.ControlConn(conn, func(fd int) error {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(poll, 0)
		for err == unix.EINTR {
			n, err = unix.Poll(poll, 0)
		}
		closed = n > 0
		return err
	})
	return closed || err != nil // for example, the connection was closed locally
}
