package transport

import (
	"math"
	"net"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// UserOf returns the ID of the user at the other end of a connection (SO_PEERCRED in unix(7)). local is false if the
// connection is not a Unix socket.
func UserOf(conn net.Conn) (id uint32, local bool) {
	c, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, false
	}
	id = math.MaxUint32 // an unprivileged ID, in case the credentials cannot be read
	_ = sockets.ControlConn(c, func(fd int) error {
		cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err == nil {
			id = cred.Uid
		}
		return err
	})
	return id, true
}
