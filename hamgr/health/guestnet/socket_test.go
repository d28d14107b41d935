package guestnet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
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
				return a.echoes(b.address()) == 0 && b.echoes(a.address()) > 0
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

func TestSocketNeedsADeviceAndItsAddress(t *testing.T) {
	bridge.NewHost(t)
	for _, at := range []hostnet.Access{{Index: 1}, {Index: 9999, MAC: guestMAC.String()}} {
		if _, err := openSocket(at); err == nil {
			t.Errorf("%+v: got no error, want one", at)
		}
	}
}

// socketOnTap returns a socket on eth1, and the other end of that device.
func socketOnTap(host bridge.Host, tag int) (*socket, int) {
	tap := host.Tap("eth1", "")
	host.Up("eth1")
	w, err := openSocket(hostnet.Access{Index: host.Link("eth1").Attrs().Index, MAC: guestMAC.String(), Tag: tag})
	host.Must(err)
	host.Cleanup(w.close)
	return w.(*socket), tap
}

func TestProbeFormat(t *testing.T) {
	for tag, header := range map[int][]byte{0: nil, 20: {0x81, 0, 0, 20}} {
		t.Run(fmt.Sprint("VLAN ", tag), func(t *testing.T) {
			s, tap := socketOnTap(bridge.NewHost(t), tag)
			s.token = 9
			want := make([]byte, frameSize)
			copy(want, slices.Concat[[]byte](otherMAC, guestMAC, header, []byte{0x88, 0xb6, 0, 0, 0, 7, 0, 0, 0, 9, 1}))

			s.send(apiv1.ProbeAddress{MAC: otherMAC.String() + ":00:00"}, counted) // This address is too long.
			var got []byte
			check.Until(t, "a probe leaves", func() bool {
				s.send(apiv1.ProbeAddress{MAC: otherMAC.String(), Token: 7}, echoRequest)
				frame := make([]byte, 2000)
				n, _ := unix.Read(tap, frame)
				got = frame[bridge.VnetHeader:max(n, bridge.VnetHeader)]
				return bytes.HasPrefix(got, otherMAC)
			})
			if !bytes.Equal(got, want) {
				t.Errorf("got %x, want %x", got, want)
			}
		})
	}
}

func TestShortFrameInheritsNothingFromThePreviousOne(t *testing.T) {
	s, tap := socketOnTap(bridge.NewHost(t), 0)
	reply := bridge.Frame(otherMAC, guestMAC, etherType, s.token, frameSize)
	reply[bridge.VnetHeader+kindOffset] = byte(echoReply)
	for _, frame := range [][]byte{reply, reply[:bridge.VnetHeader+kindOffset]} {
		_, err := unix.Write(tap, frame)
		check.Must(t, err)
	}
	check.Until(t, "both frames arrive", func() bool {
		replies := s.echoes(apiv1.ProbeAddress{})
		return replies+s.counts[source{}] == 2
	})
	if got := s.echoes(apiv1.ProbeAddress{}); got != 1 {
		t.Errorf("got %d replies, want 1", got)
	}
}

func TestRememberedSendersAreLimited(t *testing.T) {
	s, _ := socketOnTap(bridge.NewHost(t), 0)
	for senders, want := range map[uint32]uint64{maxBacklog: 1, maxBacklog + 1: 0} {
		for token := range senders {
			s.counts[source{token: token}] = 1
		}
		if got, err := s.received(apiv1.ProbeAddress{}); got != want || err != nil {
			t.Errorf("%d senders: got %d probes and %v, want %d", senders, got, err, want)
		}
	}
}

func TestDeviceThatWentDownIsAnError(t *testing.T) {
	host := bridge.NewHost(t)
	s, _ := socketOnTap(host, 0)
	host.Must(netlink.LinkSetDown(host.Link("eth1")))
	if _, err := s.received(peerAddress); !errors.Is(err, unix.ENETDOWN) {
		t.Errorf("got error %v, want %v", err, unix.ENETDOWN)
	}
}
