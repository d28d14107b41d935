package transport

import (
	"errors"
	"math"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// readOnlyGroup is the Unix group whose members have read-only access to the API.
const readOnlyGroup = "hamgr"

// ListenSocket listens on a Unix socket, replacing one that an earlier process has left behind. Only root and the
// members of the group hamgr, if it exists, can connect. UserOf tells them apart.
func ListenSocket(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	l, err := sockets.ListenUnix(path)
	if err != nil {
		return nil, err
	}
	if err := allowGroup(path); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// allowGroup lets readOnlyGroup use the socket.
func allowGroup(path string) error {
	group, err := user.LookupGroup(readOnlyGroup)
	if err != nil {
		return nil // the group is optional
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	return errors.Join(os.Chown(path, 0, id), os.Chmod(path, 0o660))
}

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
