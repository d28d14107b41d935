package bridge

import (
	"encoding/binary"
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// Socket opens a packet socket with vnet headers on a device, and closes it when the test ends. It receives
// frames only if receives is set.
func Socket(t testing.TB, device string, receives bool) int {
	t.Helper()
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	check.Must(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	at := &unix.SockaddrLinklayer{Ifindex: ByName(t, device).Attrs().Index}
	if receives {
		at.Protocol = binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	}
	check.Must(t, errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20),
		unix.Bind(fd, at)))
	return fd
}
