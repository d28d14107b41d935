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

// viewers is the group of those who may look, but order nothing.
const viewers = "hamgr"

// ListenSocket accepts connections at a unix socket that only root can use, and the members of the group hamgr if there is one:
// see UserOf. It replaces what an earlier process has left there.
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

func restrict(path string) error {
	if err := os.Chmod(path, 0o600); err != nil {
		return err
	}
	group, err := user.LookupGroup(viewers)
	if err != nil {
		return nil // there is none
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	return errors.Join(os.Chown(path, 0, id), os.Chmod(path, 0o660))
}

// UserOf is the id of the user at the other end of a unix socket's connection (unix(7), SO_PEERCRED). local: it is one.
func UserOf(conn net.Conn) (id uint32, local bool) {
	c, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, false
	}
	id = math.MaxUint32 // nobody, should the kernel not tell
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				id = cred.Uid
			}
		})
	}
	return id, true
}

// ClosedByPeer says that the other end has closed the connection, or reset it, as far as the
// kernel of this host knows. It reads nothing, and data that was not read yet does not matter.
//
// A primary asks this before it releases output on the word of an old commit: its backup closes
// the connection when it takes over the guest. So where the kernel cannot be asked, the answer
// is yes: no output is released, and the managers decide.
func ClosedByPeer(conn net.Conn) bool {
	socket, ok := below(conn).(syscall.Conn)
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
	return closed || err != nil // err: it was closed on this side
}

// below is the connection that carries conn, as TCP carries TLS; conn itself if none does.
func below(conn net.Conn) net.Conn {
	for {
		over, ok := conn.(interface{ NetConn() net.Conn }) // tls.Conn has it
		if !ok {
			return conn
		}
		conn = over.NetConn()
	}
}
