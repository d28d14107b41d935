package steer

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// built returns a frame whose construction cannot fail.
func built(frame []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return frame
}

func checksum(b []byte) uint16 { return gopacket.FoldChecksum(gopacket.ComputeChecksum(b, 0)) }

// The expected bytes are those that release 07082d03 sends.
func TestFrameBytesAreStable(t *testing.T) {
	own := net.HardwareAddr{0x52, 0x54, 0, 1, 2, 3}
	v4, v6 := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("2001:db8::a:b0c")
	const solicitation = "3333ff0a0b0c02686173ff0086dd" +
		"6000000000203afffe80000000000000006861fffe73ff00ff0200000000000000000001ff0a0b0c" +
		"870074800000000020010db80000000000000000000a0b0c010102686173ff00"
	for _, c := range []struct {
		name  string
		frame []byte
		want  string
	}{
		{"gratuitous ARP", built(announcement(own, v4)),
			"ffffffffffff5254000102030806" + "0001080006040001525400010203c0000207000000000000c0000207"},
		{"ARP request", built(query(v4, false)),
			"ffffffffffff02686173ff000806" + "000108000604000102686173ff00a9fefffe000000000000c0000207"},
		{"ARP probe", built(query(v4, true)),
			"ffffffffffff02686173ff000806" + "000108000604000102686173ff0000000000000000000000c0000207"},
		{"advertisement", built(announcement(own, v6)), "33330000000152540001020386dd" +
			"6000000000203aff20010db80000000000000000000a0b0cff020000000000000000000000000001" +
			"880010a9a000000020010db80000000000000000000a0b0c0201525400010203"},
		{"solicitation", built(query(v6, false)), solicitation},
		{"solicitation as a probe", built(query(v6, true)), solicitation},
	} {
		if got := hex.EncodeToString(c.frame); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// TestAnnounce checks that a MAC address and its IP addresses are announced three times.
func TestAnnounce(t *testing.T) {
	newHost(t)
	must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("o0"), PeerName: "o1"}))
	must(t, bridge.PlugIn("br0", "o0"))
	must(t, netlink.LinkSetUp(byName(t, "o1")))
	must(t, netlink.LinkSetUp(byName(t, "br0")))
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, int(all))
	must(t, err)
	defer unix.Close(fd)

	must(t, unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: byName(t, "o1").Attrs().Index}))
	must(t, unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 100000}))
	heard := func() (list []string) {
		buf := make([]byte, 2000)
		for {
			n, err := unix.Read(fd, buf)
			if errors.Is(err, unix.EAGAIN) {
				return list
			}
			must(t, err)
			list = append(list, fmt.Sprintf("%x", buf[:n]))
		}
	}

	addrs := []netip.Addr{netip.MustParseAddr(shared), netip.MustParseAddr(shared6)}
	for range 1000 { // a bridge port starts to forward some time after its link is up
		must(t, unix.Sendto(fd, make([]byte, 60), 0, &unix.SockaddrLinklayer{Ifindex: byName(t, "br0").Attrs().Index}))
		if len(heard()) > 0 {
			break
		}
	}

	must(t, Announce("g0", mac(3), addrs))
	a := fmt.Sprintf("%x", arp(1, mac(3), shared, shared))
	got := heard()
	if len(got) != 6 || got[0] != a || got[2] != a || got[4] != a || got[1] != got[3] || got[3] != got[5] {
		t.Fatalf("got the frames %q, want three identical announcements for each address", got)
	}

	var na []byte
	fmt.Sscanf(got[1], "%x", &na)
	if na[54] != layers.ICMPv6TypeNeighborAdvertisement || !rightSum(na) ||
		netip.AddrFrom16([16]byte(na[62:])) != addrs[1] || string(na[80:]) != string(mac(3)) {
		t.Errorf("got %x, want a valid neighbour advertisement with the member's addresses", na)
	}
}

func TestSendingLeavesNoSocketOpen(t *testing.T) {
	newHost(t)
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would close a forgotten socket.
	sockets := func() int {
		list, err := os.ReadFile("/proc/thread-self/net/packet")
		must(t, err)
		return bytes.Count(list, []byte("\n"))
	}
	before, addrs := sockets(), []netip.Addr{netip.MustParseAddr(shared)}
	must(t, Ask("g0", addrs, false))
	must(t, Announce("g0", mac(3), addrs))
	must(t, AnnounceAt(byName(t, "g0").Attrs().Index, mac(3), addrs))
	if got := sockets() - before; got > 0 {
		t.Errorf("got %d more packet sockets, want none", got)
	}
}

func TestFailuresToSendAreReported(t *testing.T) {
	h, addrs := newHost(t), []netip.Addr{netip.MustParseAddr(shared)}
	want := func(what string, got error, cause unix.Errno) {
		t.Helper()
		if !errors.Is(got, cause) {
			t.Errorf("%s: got %v, want %v", what, got, cause)
		}
	}

	const missing = 1000
	want("a missing device", AnnounceAt(missing, mac(3), addrs), unix.ENODEV)
	must(t, inject.Calls([]int32{unix.SYS_SOCKET}, func(n inject.Notification) unix.Errno {
		return map[uint64]unix.Errno{unix.AF_PACKET: unix.EPERM}[n.Args[0]]
	}, func() {
		h.Enter()
		want("no packet socket", Ask("g0", addrs, false), unix.EPERM)
	}))
	must(t, netlink.LinkSetDown(h.Link("g0")))
	want("a query at a device that is down", Ask("g0", addrs, false), unix.ENETDOWN)
	want("an announcement at a device that is down", AnnounceAt(h.Link("g0").Attrs().Index, mac(3), addrs), unix.ENETDOWN)
}

// TestAsk checks that a hidden guest is asked whether it has an address, and that only its host receives the answer.
func TestAsk(t *testing.T) {
	me := mac(1)
	from := linkLocal(queryMAC)
	for _, c := range []struct {
		address  string
		probe    bool
		question []byte
		answer   []byte
	}{
		{shared, false, arp(1, queryMAC, "169.254.255.254", shared), arp(2, me, shared, "169.254.255.254")},
		{shared, true, arp(1, queryMAC, anyone, shared), arp(2, me, shared, anyone)},
		{shared6, false, nil, nd(136, me, shared6, netip.AddrFrom16(from).String(), shared6)},
	} {
		w := hide(t)
		a := netip.MustParseAddr(c.address)
		q := built(query(a, c.probe))
		if c.question != nil && string(q) != string(c.question) || c.question == nil && !rightSum(q) {
			t.Errorf("%s: got the request %x, want %x with a valid checksum", a, q, c.question)
		}
		if verdict, out := run(t, w.toGuest, q); verdict != bpf.Continue || string(out) != string(q) {
			t.Errorf("%s: the guest does not get the question: %d, %x", a, verdict, out)
		}
		if verdict, _ := run(t, w.fromGuest, c.answer); verdict != bpf.Drop {
			t.Errorf("%s: others hear the answer", a)
		}
		said, err := w.Addresses()
		if err != nil || !slices.Equal(said["tap"], []netip.Addr{a}) {
			t.Errorf("got %v, %v, want the address %s", said, err, a)
		}
		backup := watch(t, nil)
		must(t, backup.Say("tap", said["tap"]))
		if again, err := backup.Addresses(); err != nil || !slices.Equal(again["tap"], said["tap"]) {
			t.Errorf("got %v, %v on the backup host, want %v", again, err, said)
		}
	}
}

func TestAnnouncementObeysTheRulesOfTheGuestsPort(t *testing.T) {
	for _, isolated := range []bool{false, true} {
		h := bridge.NewHost(t)
		h.Bridge("br0")
		h.Tap("g0", "br0")
		neighbour := h.Tap("g1", "br0")
		hears := func(want []byte) bool {
			for frame := make([]byte, 2000); ; {
				n, err := unix.Read(neighbour, frame)
				if err != nil || string(frame[bridge.VnetHeader:n]) == string(want) {
					return err == nil
				}
			}
		}
		addrs := []netip.Addr{netip.MustParseAddr(shared)}
		check.Until(t, "the port forwards", func() bool {
			must(t, AnnounceAt(h.Link("br0").Attrs().Index, mac(2), addrs))
			return hears(arp(1, mac(2), shared, shared))
		})
		must(t, netlink.LinkSetIsolated(h.Link("g0"), isolated))
		must(t, netlink.LinkSetIsolated(h.Link("g1"), isolated))
		before := h.Traces()
		must(t, Announce("g0", mac(3), addrs))
		if heard := hears(arp(1, mac(3), shared, shared)); heard == isolated {
			t.Errorf("isolated ports: %t; the announcement passes: %t", isolated, heard)
		}
		h.WantTraces(before)
		if Announce("gone", mac(3), addrs) == nil {
			t.Error("got no error for a missing tap")
		}
	}
}
