package hostnet

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

var guestNIC = NIC{Tap: "vnet0", MAC: "52:54:00:00:00:01", Bridge: "br0"}

// guestHost is a host with a guest's tap, and an uplink whose other end is called switch.
type guestHost struct {
	bridge.Host
	qemu int
}

func newGuestHost(t *testing.T) guestHost {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	runScript(host, "ip link add eth1 up master br0 type veth peer name switch; ip link set switch up")
	h := guestHost{host, host.Tap("vnet0", "br0")}
	awaitBlocked(host, guestNIC, "")
	return h
}

func container(number, vlan int) apiv1.SourceAddress {
	mac := net.HardwareAddr{2, 0, 0, 0, byte(number >> 8), byte(number)}
	return apiv1.SourceAddress{NIC: guestNIC.MAC, MAC: mac.String(), VLAN: vlan}
}

func frameFrom(s apiv1.SourceAddress) []byte {
	mac, _ := net.ParseMAC(s.MAC)
	if s.VLAN == 0 {
		return rarpFrame(mac)
	}
	const priority = 5 << 13
	return withTag(rarpFrame(mac), priority|s.VLAN)
}

func (h guestHost) guestSends(sources ...apiv1.SourceAddress) {
	for _, s := range sources {
		_, err := unix.Write(h.qemu, append(make([]byte, bridge.VnetHeader), frameFrom(s)...))
		h.Must(err)
	}
}

func (h guestHost) watch(known ...apiv1.SourceAddress) *Addresses {
	a, err := WatchAddresses([]NIC{guestNIC}, known)
	h.Must(err)
	h.Cleanup(a.Close)
	return a
}

func (h guestHost) awaitList(a *Addresses, what string, want ...apiv1.SourceAddress) {
	h.Helper()
	check.Until(h, what, func() bool {
		got, err := a.List()
		return err == nil && slices.Equal(got, want)
	})
}

func TestAddresses(t *testing.T) {
	h := newGuestHost(t)
	h.guestSends(container(1, 0))
	a := h.watch(container(2, 7), apiv1.SourceAddress{NIC: "another", MAC: container(8, 0).MAC},
		apiv1.SourceAddress{NIC: guestNIC.MAC, MAC: "invalid"})
	h.awaitList(a, "earlier addresses are known", container(1, 0), container(2, 7))

	own := apiv1.SourceAddress{NIC: guestNIC.MAC, MAC: guestNIC.MAC}
	tagged := apiv1.SourceAddress{NIC: guestNIC.MAC, MAC: guestNIC.MAC, VLAN: 30}
	h.guestSends(own, tagged, container(3, 20), container(3, 0))
	h.awaitList(a, "new ones are added", container(1, 0), container(2, 7), container(3, 0), container(3, 20), tagged)

	outside, err := openDevice("switch")
	h.Must(err)
	defer outside.Close()
	h.Must(writeFrames(outside, [][]byte{frameFrom(container(9, 0)), frameFrom(container(3, 20))}))
	h.awaitList(a, "one has left the guest", container(1, 0), container(2, 7), container(3, 0), tagged)

	before := monotonicNow()
	h.guestSends(container(1, 0))
	if got, err := a.listAt(before + addressLifetime); err != nil ||
		!slices.Equal(got, []apiv1.SourceAddress{container(1, 0)}) {
		t.Errorf("got %v (%v), want only the address that was used again", got, err)
	}
	h.awaitList(a, "the others stay forgotten", container(1, 0))

	a.Close()
	if got, err := a.List(); err == nil {
		t.Errorf("got %v after Close, want an error", got)
	}
	if _, err := WatchAddresses([]NIC{{Tap: "gone"}, guestNIC}, nil); err == nil {
		t.Error("got no error for a missing tap")
	}
}

func TestNewestAddressesAreKept(t *testing.T) {
	h := newGuestHost(t)
	a := h.watch()
	var all []apiv1.SourceAddress
	for round := range 6 { // Together, these are more than the kernel's table holds.
		for i := range MaxAddresses {
			all = append(all, container(round*MaxAddresses+i, 0))
		}
		newest := all[len(all)-MaxAddresses:]
		h.guestSends(newest...)
		h.awaitList(a, "the newest addresses are listed", newest...)
	}
}

// announced returns the frames of AnnounceAddresses that leave the host, with the tags that the kernel has removed.
func (h guestHost) announced(used ...apiv1.SourceAddress) []apiv1.SourceAddress {
	seen, err := WatchAddresses([]NIC{{Tap: "switch"}}, nil)
	h.Must(err)
	defer seen.Close()
	h.Must(AnnounceAddresses(h.Context(), guestNIC, used))
	list, err := seen.List()
	h.Must(err)
	for i := range list {
		list[i].NIC = guestNIC.MAC
	}
	return slices.DeleteFunc(list, func(s apiv1.SourceAddress) bool {
		return s.MAC != guestNIC.MAC && s.MAC[:14] != "02:00:00:00:00"
	})
}

func TestAnnounceAddresses(t *testing.T) {
	h := newGuestHost(t)
	want := []apiv1.SourceAddress{container(1, 0), container(2, 20)}
	a := h.watch(want...)
	got := h.announced(append(want, apiv1.SourceAddress{NIC: "another", MAC: container(3, 0).MAC})...)
	if !slices.Equal(got, want) {
		t.Errorf("got %v on the network, want %v", got, want)
	}
	h.awaitList(a, "the guest has not received its own addresses", want...)
}

func TestAnnouncementWaitsForThePort(t *testing.T) {
	h := newGuestHost(t)
	runScript(h.Host, "ip link set br0 type bridge stp_state 1 forward_delay 3000; ip link set vnet0 nomaster; ip link set vnet0 master br0")
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := AnnounceAddresses(cancelled, guestNIC, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want it to wait", err)
	}
	runScript(h.Host,
		"ip link set br0 type bridge forward_delay 200; ip link set vnet0 nomaster; ip link set vnet0 master br0")
	want := []apiv1.SourceAddress{container(1, 0), {NIC: guestNIC.MAC, MAC: guestNIC.MAC}}
	if got := h.announced(want[0]); !slices.Equal(got, want) {
		t.Errorf("got %v on the network, want %v", got, want)
	}
}
