package dashboard

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Own wraps a listener so that it accepts local connections only from root and the given users. It calls refused with
// the ID of any other local user who connects. The access key alone does not keep these users out: it appears on the
// browser's command line, and the browser sends its cookies to every port of the machine.
//
// Connections from other machines are accepted. On systems without /proc/net/tcp, all connections are.
func Own(ln net.Listener, users []int, refused func(user int)) net.Listener {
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

func (o userListener) Accept() (net.Conn, error) {
	for {
		conn, err := o.Listener.Accept()
		if err != nil {
			return nil, err
		}
		remoteAddr, localAddr := conn.RemoteAddr().(*net.TCPAddr).AddrPort(), conn.LocalAddr().(*net.TCPAddr).AddrPort()
		user, local := socketOwner(remoteAddr, localAddr)
		// A local peer that has already closed its end is not found, and would look like another machine. Checking
		// afterwards that our own end is still established rules that out.
		_, open := socketOwner(localAddr, remoteAddr)
		if local && slices.Contains(o.users, user) || !local && open {
			return conn, nil
		}
		if local {
			o.refused(user)
		}
		conn.Close()
	}
}

// socketTables are the kernel's lists of TCP sockets (see proc_net_tcp in its documentation).
var socketTables = []string{"/proc/net/tcp", "/proc/net/tcp6"}

// established is TCP_ESTABLISHED. Other states are ignored, because a closed socket is listed as belonging to root.
const established = "01"

// socketOwner returns the user who owns the socket at address at that is connected to other. ok is false if this
// machine has no such established socket.
func socketOwner(at, other netip.AddrPort) (user int, ok bool) {
	v4, v6 := procAddress(at)
	otherV4, otherV6 := procAddress(other)
	for _, name := range socketTables {
		text, _ := os.ReadFile(name) // IPv6 may be disabled
		for line := range strings.Lines(string(text)) {
			// The fields are: index, local address, remote address, state, queues, timer, retransmits, user, ...
			f := strings.Fields(line)
			if len(f) <= 7 || f[3] != established {
				continue
			}
			if f[1] == v4 && f[2] == otherV4 || f[1] == v6 && f[2] == otherV6 {
				user, err := strconv.Atoi(f[7])
				return user, err == nil
			}
		}
	}
	return 0, false
}

// procAddress formats an address as the IPv4 table and the IPv6 table show it. Both are needed, because an IPv6 socket
// can be connected to an IPv4 address.
func procAddress(a netip.AddrPort) (v4, v6 string) {
	ip := a.Addr().As16()
	for word := range slices.Chunk(ip[:], 4) {
		v4 = fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
		v6 += v4
	}
	port := fmt.Sprintf(":%04X", a.Port())
	return v4 + port, v6 + port
}
