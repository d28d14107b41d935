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

// Own takes connections that root or one of these users has made, and names others to refused. The key does not keep the other users of this
// machine out: it is on the command line of the browser, which also sends its cookies to all ports of the machine. Connections from other
// machines are taken, and where the system has no list of connections all are.
func Own(ln net.Listener, users []int, refused func(user int)) net.Listener {
	if _, err := os.Stat(lists[0]); err != nil {
		return ln
	}
	return own{ln, append([]int{0}, users...), refused}
}

type own struct {
	net.Listener
	users   []int
	refused func(int)
}

func (o own) Accept() (net.Conn, error) {
	for {
		conn, err := o.Listener.Accept()
		if err != nil {
			return nil, err
		}
		there, here := conn.RemoteAddr().(*net.TCPAddr).AddrPort(), conn.LocalAddr().(*net.TCPAddr).AddrPort()
		user, local := userOf(there, here)
		_, open := userOf(here, there) // asked second: who has closed the connection meanwhile is no other machine
		if local && slices.Contains(o.users, user) || !local && open {
			return conn, nil
		}
		if local {
			o.refused(user)
		}
		conn.Close()
	}
}

// lists are the kernel's, see proc_net_tcp in its documentation.
var lists = []string{"/proc/net/tcp", "/proc/net/tcp6"}

// established is TCP_ESTABLISHED. An end that its process has closed would count as root's.
const established = "01"

// userOf is whose process has the end of a connection at an address; ok is false if that end is not of this machine, or closed.
func userOf(at, other netip.AddrPort) (user int, ok bool) {
	short, long := listed(at)
	otherShort, otherLong := listed(other)
	for _, name := range lists {
		text, _ := os.ReadFile(name) // there may be no IPv6
		for line := range strings.Lines(string(text)) {
			f := strings.Fields(line) // number, this end, the other one, state, queues, timer, retransmits, user, ...
			if len(f) > 7 && f[3] == established && (f[1] == short && f[2] == otherShort || f[1] == long && f[2] == otherLong) {
				user, err := strconv.Atoi(f[7])
				return user, err == nil
			}
		}
	}
	return 0, false
}

// listed is how the lists have an address: as one of IPv4, and as one of IPv6. A socket for IPv6 may be connected to an IPv4 address.
func listed(a netip.AddrPort) (short, long string) {
	ip := a.Addr().As16()
	for word := range slices.Chunk(ip[:], 4) {
		short = fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
		long += short
	}
	port := fmt.Sprintf(":%04X", a.Port())
	return short + port, long + port
}
