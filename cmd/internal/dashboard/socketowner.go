package dashboard

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// socketTables are the kernel's lists of TCP sockets (see proc_net_tcp in its documentation).
var socketTables = []string{"/proc/net/tcp", "/proc/net/tcp6"}

// tcpEstablished is the state TCP_ESTABLISHED. Other states are ignored, because a closed socket is listed as belonging
// to root.
const tcpEstablished = "01"

// socketOwner returns the user who owns the socket with the given local and remote address. ok is false if this machine
// has no such established socket.
func socketOwner(local, remote netip.AddrPort) (user int, ok bool) {
	v4, v6 := procAddress(local)
	remoteV4, remoteV6 := procAddress(remote)
	for _, name := range socketTables {
		text, _ := os.ReadFile(name) // IPv6 may be disabled
		for line := range strings.Lines(string(text)) {
			// The fields are: index, local address, remote address, state, queues, timer, retransmits, user, ...
			f := strings.Fields(line)
			if len(f) <= 7 || f[3] != tcpEstablished {
				continue
			}
			if f[1] == v4 && f[2] == remoteV4 || f[1] == v6 && f[2] == remoteV6 {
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
	// The kernel prints each 32-bit word in the machine's byte order. An IPv4 address is the last of the four words.
	for word := range slices.Chunk(ip[:], 4) {
		v4 = fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
		v6 += v4
	}
	port := fmt.Sprintf(":%04X", a.Port())
	return v4 + port, v6 + port
}
