package guestnet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestProbesBetweenBridges connects two bridges with a cable. One socket is on a bridge, and the other on a port.
func TestProbesBetweenBridges(t *testing.T) {
	for _, tag := range []int{0, 20} {
		t.Run(fmt.Sprint("VLAN ", tag), func(t *testing.T) {
			host := bridge.NewHost(t)
			host.Must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth0"), PeerName: "eth1"}))
			for _, n := range []string{"0", "1"} {
				host.Bridge("br" + n)
				host.Must(bridge.PlugIn("br"+n, "eth"+n))
			}
			host.Up("eth0", "eth1")
			open := func(device string, port bool) wire {
				a := host.Link(device).Attrs()
				w, err := openSocket(hostnet.Access{Index: a.Index, MAC: a.HardwareAddr.String(), Tag: tag, Port: port})
				host.Must(err)
				t.Cleanup(w.close)
				return w
			}
			guest := host.Tap("vnet0", "br0")
			a, b, otherVLAN := open("br0", false), open("eth1", true), open("br0", false)

			check.Until(t, "an echo returns", func() bool {
				b.send(a.address(), echoRequest)
				return a.echoes() == 0 && b.echoes() > 0
			})
			b.send(apiv1.ProbeAddress{MAC: "00:00:00:00:00:00:00:01"}, counted)
			b.send(a.address(), counted)
			b.send(a.address(), counted)
			check.Until(t, "two probes are counted", func() bool {
				n, err := a.received(b.address())
				return n == 2 && err == nil
			})
			if n, err := otherVLAN.received(b.address()); n != 0 || err != nil {
				t.Errorf("another socket got %d probes and %v, want none", n, err)
			}
			wantNoProbes(host, guest, a.address(), b.address())

			a.close()
			if _, err := a.received(b.address()); err == nil {
				t.Error("got a count from a closed socket, want an error")
			}
		})
	}
}

// wantNoProbes checks that no frame for one of the sockets has reached a guest's tap.
func wantNoProbes(host bridge.Host, tap int, sockets ...apiv1.ProbeAddress) {
	host.Must(unix.SetNonblock(tap, true))
	for frame := make([]byte, 2000); ; {
		n, err := unix.Read(tap, frame)
		if errors.Is(err, unix.EAGAIN) {
			return
		}
		host.Must(err)
		for _, s := range sockets {
			if bytes.Contains(frame[:n], binary.BigEndian.AppendUint32(nil, s.Token)) {
				host.Errorf("the guest got the probe %x, want none", frame[:n])
			}
		}
	}
}
