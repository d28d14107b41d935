package dashboard

import (
	"net"
	"os"
	"slices"
)

// RestrictLocalUsers wraps a listener so that it accepts local connections only from root and the given users. It calls
// refused with the ID of any other local user who connects. The dashboard's access key alone does not keep these users
// out: it appears on the browser's command line, and the browser sends its cookies to every port of the machine.
//
// Connections from other machines are accepted. On systems without /proc/net/tcp, all connections are accepted.
func RestrictLocalUsers(ln net.Listener, users []int, refused func(user int)) net.Listener {
	if _, err := os.Stat(socketTables[0]); err != nil {
		return ln
	}
	return userListener{ln, append([]int{0}, users...), refused}
}

type userListener struct {
	net.Listener
	users   []int
	refused func(int)
}

func (l userListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		remoteAddr, localAddr := conn.RemoteAddr().(*net.TCPAddr).AddrPort(), conn.LocalAddr().(*net.TCPAddr).AddrPort()
		// If the peer is on this machine, its socket is in the kernel's tables, with the two addresses swapped.
		user, isLocal := socketOwner(remoteAddr, localAddr)
		// A local peer that has already closed its end is not found, and would look like another machine. Checking
		// afterwards that our own end is still established rules that out.
		_, stillOpen := socketOwner(localAddr, remoteAddr)
		if (isLocal && slices.Contains(l.users, user)) || (!isLocal && stillOpen) {
			return conn, nil
		}
		if isLocal {
			l.refused(user)
		}
		conn.Close()
	}
}
