package transport

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// readOnlyGroup is the Unix group whose members have read-only access to the API.
const readOnlyGroup = "hamgr"

// ListenSocket listens on a Unix socket, replacing one that an earlier process has left behind. Only root and the
// members of the group hamgr, if it exists, can connect. UserOf tells them apart.
func ListenSocket(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if old, err := os.Lstat(path); err == nil {
		if old.Mode()&os.ModeSocket == 0 {
			return nil, fmt.Errorf("%s exists and is not a socket", path)
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := restrict(path); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// restrict limits access to the socket to root and readOnlyGroup.
func restrict(path string) error {
	if err := os.Chmod(path, 0o600); err != nil {
		return err
	}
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
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				id = cred.Uid
			}
		})
	}
	return id, true
}

// ClosedByPeer reports whether the local kernel knows that the peer has closed or reset the connection. It reads
// nothing, and unread data does not affect the result.
//
// A backup host closes its connection when it takes over the guest, so a primary calls this before it releases output
// for an old commit. If the state cannot be determined, the result is true: no output is released, and the managers
// decide.
func ClosedByPeer(conn net.Conn) bool {
	socket, ok := innermostConn(conn).(syscall.Conn)
	if !ok {
		return true
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return true
	}
	closed := true
	err = raw.Control(func(fd uintptr) {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(poll, 0)
		for err == unix.EINTR {
			n, err = unix.Poll(poll, 0)
		}
		closed = err != nil || n > 0
	})
	return closed || err != nil // err means that the connection was closed locally
}

// innermostConn unwraps conn, for example from TLS to TCP. It returns conn itself if that is not a wrapper.
func innermostConn(conn net.Conn) net.Conn {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn }) // implemented by tls.Conn
		if !ok {
			return conn
		}
		conn = wrapper.NetConn()
	}
}
