package replication

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// Only a sender whose acknowledgements wait for a commit repeats what a failover loses. A move should lose nothing.
func TestBulkDataIsOmittedOnlyIfItsSenderRepeatsIt(t *testing.T) {
	host := bridge.NewHost(t)
	host.Tap("g0", "")
	check.Must(t, os.WriteFile("/proc/sys/net/ipv6/conf/g0/disable_ipv6", []byte("1"), 0))
	host.Up("lo", "g0")
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	check.Must(t, err)
	defer unix.Close(socket)
	check.Must(t, unix.SetsockoptInt(socket, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1))

	i := newFixture(t, core.Buffer).checkpoints.input
	i.copies = true
	check.Must(t, i.begin(input.MirrorConfig{
		Name: "g1", Taps: []string{"g0"}, Ports: [][]uint16{{4000}},
		From: netip.MustParseAddr("127.0.0.1"), To: netip.MustParseAddr("127.0.0.2"),
	}))
	defer i.removeMirror()
	check.Must(t, i.mirror.Start())

	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	bulk := bridge.IPFrame(mac, mac, false, unix.IPPROTO_TCP, make([]byte, 9000), 1400, true)
	tap := &unix.SockaddrLinklayer{Ifindex: host.Link("g0").Attrs().Index, Protocol: 0x0008} // IPv4, in network byte order
	for _, c := range []struct {
		mode           core.Mode
		moving, copied bool
	}{{core.Buffer, false, false}, {core.Checkpoint, false, true}, {core.Buffer, false, false}, {core.Buffer, true, true}} {
		var e protocol.Epoch
		e.Order.Mode, e.Order.Moving = c.mode, c.moving
		before := i.mirror.Stats().Copied
		check.Must(t, errors.Join(i.committed(&e), unix.Sendto(socket, bulk, 0, tap)))
		if got := i.mirror.Stats().Copied > before; got != c.copied {
			t.Errorf("mode %s, moving %t: got a copy: %t, want %t", c.mode, c.moving, got, c.copied)
		}
	}
}
