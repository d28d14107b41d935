package steer

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
)

// arp returns an ARP frame. Operation 1 is a request, and 2 is a reply.
func arp(op byte, from net.HardwareAddr, sender, target string) []byte {
	a, b := netip.MustParseAddr(sender), netip.MustParseAddr(target)
	return ether(from, net.HardwareAddr{255, 255, 255, 255, 255, 255}, 0x0806,
		slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, op}, from, a.AsSlice(), make([]byte, 6), b.AsSlice()))
}

// nd returns a neighbour discovery message with a link-layer address option.
func nd(kind byte, from net.HardwareAddr, src, dst, target string) []byte {
	a, b := netip.MustParseAddr(src), netip.MustParseAddr(dst)
	body := []byte{kind, 0, 0, 0, 0, 0, 0, 0}
	if target != "" {
		body = append(body, netip.MustParseAddr(target).AsSlice()...)
	} else if kind == 134 {
		body = append(body, make([]byte, 8)...)
	}
	body = slices.Concat(body, []byte{1, 1}, from)
	binary.BigEndian.PutUint16(body[2:], sumOf(a, b, body))
	return ether(from, net.HardwareAddr{0x33, 0x33, 0, 0, 0, 1}, 0x86dd, ip6(a, b, 58, body))
}

func sumOf(src, dst netip.Addr, body []byte) uint16 {
	return checksum(slices.Concat(src.AsSlice(), dst.AsSlice(), []byte{0, byte(len(body)), 0, 58}, body))
}

// rightSum reports whether the message has a valid checksum.
func rightSum(f []byte) bool {
	return checksum(slices.Concat(f[22:54], []byte{0, byte(len(f) - 54), 0, 58}, f[54:])) == 0
}

const (
	shared, shared6 = "10.1.0.1", "fd01::1"
	own, own6       = "10.1.0.77", "fd01::77"
	other, other6   = "10.1.0.50", "fd01::50"
	anyone          = "0.0.0.0"
)

// hide returns member 1 as a hidden member.
func hide(t *testing.T) *watched {
	w := watch(t, func(s *attachment) {
		s.Member, s.MAC, s.Own = 1, mac(1), []netip.Addr{netip.MustParseAddr(own), netip.MustParseAddr(own6)}
	})
	w.set(0, 0, true)
	return w
}

// TestNotHeard checks that a hidden guest can send only neighbour requests, and that they do not reveal the sender's
// address.
func TestNotHeard(t *testing.T) {
	me := mac(1)
	rarp := ether(me, me, 0x8035, make([]byte, 28))
	copy(rarp, "\xff\xff\xff\xff\xff\xff")
	mine := netip.AddrFrom16(linkLocal(me)).String()
	for _, c := range []struct {
		what string
		f    []byte
		want []byte // nil: dropped
	}{
		{"an answer", arp(2, me, shared, other), nil},
		{"an announcement", arp(1, me, shared, shared), nil},
		{"an announcement by an answer", arp(2, me, shared, shared), nil},
		{"a probe", arp(1, me, anyone, shared), nil},
		{"a question", arp(1, me, shared, other), arp(1, me, anyone, other)},
		{"an answer about its own address", arp(2, me, own, other), arp(2, me, own, other)},
		{"an announcement of its own address", arp(1, me, own, own), arp(1, me, own, own)},
		{"a probe of its own address", arp(1, me, anyone, own), arp(1, me, anyone, own)},
		{"RARP", ether(me, me, 0x8035, make([]byte, 28)), nil},
		{"the announcement of its card", rarp, rarp},

		{"an advertisement", nd(136, me, shared6, client6, shared6), nil},
		{"a probe of IPv6", nd(135, me, "::", "ff02::1", shared6), nil},
		{"an advertisement as a router", nd(134, me, "fe80::1", "ff02::1", ""), nil},
		{"a question for routers", nd(133, me, "fe80::1", "ff02::2", ""), nil},
		{"a question of IPv6", nd(135, me, shared6, "ff02::1", other6), nd(135, me, mine, "ff02::1", other6)},
		{"a question from the card's address", nd(135, me, mine, "ff02::1", other6),
			nd(135, me, mine, "ff02::1", other6)},
		{"an advertisement of its own address", nd(136, me, own6, client6, own6), nd(136, me, own6, client6, own6)},
		{"a probe of its own IPv6 address", nd(135, me, "::", "ff02::1", own6), nd(135, me, "::", "ff02::1", own6)},
	} {
		w := hide(t)
		verdict, out := run(t, w.fromGuest, c.f)
		if c.want == nil && verdict != bpf.Drop ||
			c.want != nil && (verdict != bpf.Continue || !bytes.Equal(out, c.want)) {
			t.Errorf("%s: verdict %d, %x, not %x", c.what, verdict, out, c.want)
		}
		if c.want != nil && c.f[12] == 0x86 && !rightSum(out) {
			t.Errorf("%s: got %x, want a valid checksum", c.what, out)
		}
		if verdict == bpf.Continue { // the frame was passed to an output buffer
			if verdict, again := run(t, w.fromGuest, out); verdict != bpf.Continue || !bytes.Equal(again, out) {
				t.Errorf("%s: got verdict %d and %x on the second pass, want the frame unchanged",
					c.what, verdict, again)
			}
		}
		w.set(0, 0, false)
		if verdict, out := run(t, w.fromGuest, c.f); verdict != bpf.Continue || !bytes.Equal(out, c.f) {
			t.Errorf("%s: got verdict %d and %x for a visible member, want the frame unchanged", c.what, verdict, out)
		}
	}
}

// TestClonedMAC checks that a guest with another member's MAC address does not attract that member's packets.
func TestClonedMAC(t *testing.T) {
	w := hide(t)
	// 3 may be a machine inside the guest
	for from, want := range map[byte]int32{0: bpf.Drop, 1: bpf.Continue, 2: bpf.Drop, 3: bpf.Continue} {
		if verdict, _ := run(t, w.fromGuest, ether(mac(from), someone, 0x88b5, make([]byte, 60))); verdict != want {
			t.Errorf("from member %d: got verdict %d, want %d", from, verdict, want)
		}
	}
}

// TestHears checks that a hidden guest receives the replies to its anonymised requests, but no messages about the
// shared addresses.
func TestHears(t *testing.T) {
	me := mac(1)
	mine := netip.AddrFrom16(linkLocal(me)).String()
	for _, c := range []struct {
		what    string
		f, want []byte // nil: dropped
	}{
		{"the answer", arp(2, someone, other, anyone), arp(2, someone, other, shared)},
		{"an answer from before", arp(2, someone, "10.1.0.51", shared), arp(2, someone, "10.1.0.51", shared)},
		{"the answer of a member's own address", arp(2, mac(0), "10.1.0.78", anyone),
			arp(2, mac(0), "10.1.0.78", shared)},
		{"a question for the shared address", arp(1, someone, other, shared), nil},
		{"a question for its own address", arp(1, someone, other, own), arp(1, someone, other, own)},
		{"the same from a member", arp(1, mac(0), shared, own), arp(1, mac(0), shared, own)},
		{"a conflict", arp(2, someone, shared, client), nil},
		{"an announcement by the other member", arp(1, mac(0), "10.1.0.2", "10.1.0.2"), nil},
		{"a question of the other member", arp(1, mac(0), "10.1.0.2", other), nil},
		{"an announcement by a stranger", arp(1, someone, other, other), arp(1, someone, other, other)},
		{"its own announcement", arp(1, me, shared, shared), arp(1, me, shared, shared)},

		{"the answer of IPv6", nd(136, someone, other6, mine, other6), nd(136, someone, other6, shared6, other6)},
		{"an advertisement by a stranger", nd(136, someone, "fd01::51", "ff02::1", "fd01::51"),
			nd(136, someone, "fd01::51", "ff02::1", "fd01::51")},
		{"a conflict of IPv6", nd(136, someone, shared6, "ff02::1", shared6), nil},
		{"a question for the shared IPv6 address", nd(135, someone, other6, "ff02::1", shared6), nil},
		{"somebody wants the shared IPv6 address", nd(135, someone, "::", "ff02::1", shared6), nil},
		{"a question for its own IPv6 address", nd(135, someone, other6, "ff02::1", own6),
			nd(135, someone, other6, "ff02::1", own6)},
		{"the other member is a router", nd(134, mac(0), "fe80::1", "ff02::1", ""), nil},
		{"a stranger is a router", nd(134, someone, "fe80::2", "ff02::1", ""),
			nd(134, someone, "fe80::2", "ff02::1", "")},
	} {
		w := hide(t)
		for _, question := range [][]byte{
			arp(1, me, shared, other), arp(1, me, shared, "10.1.0.78"), nd(135, me, shared6, "ff02::1", other6),
		} {
			run(t, w.fromGuest, question)
		}
		verdict, out := run(t, w.toGuest, c.f)
		if c.want == nil && verdict != bpf.Drop ||
			c.want != nil && (verdict != bpf.Continue || !bytes.Equal(out, c.want)) {
			t.Errorf("%s: verdict %d, %x, not %x", c.what, verdict, out, c.want)
		}
		if c.f[12] == 0x86 && !rightSum(out) {
			t.Errorf("%s: got %x, want a valid checksum", c.what, out)
		}
		w.set(0, 0, false)
		if verdict, out := run(t, w.toGuest, c.f); verdict != bpf.Continue || !bytes.Equal(out, c.f) {
			t.Errorf("%s: got verdict %d and %x for a visible member, want the frame unchanged", c.what, verdict, out)
		}
	}
}

// TestAddresses checks that addresses are learned from the guest's frames, even while it is hidden, and forgotten when
// another machine claims them.
func TestAddresses(t *testing.T) {
	w := hide(t)
	me := mac(1)
	for _, f := range [][]byte{
		arp(2, me, shared, other), arp(1, me, "10.1.0.3", other), arp(1, me, anyone, "10.1.0.200"),
		nd(136, me, "fe80::1", client6, shared6),
		nd(135, me, netip.AddrFrom16(linkLocal(me)).String(), "ff02::1", other6), nd(134, me, "fe80::1", "ff02::1", ""),
	} {
		run(t, w.fromGuest, f)
	}

	want := func(list ...string) {
		t.Helper()
		got, err := w.Addresses()
		must(t, err)
		var all []string
		for _, a := range got["tap"] {
			all = append(all, a.String())
		}
		if !slices.Equal(all, list) {
			t.Errorf("got %v, want %v", all, list)
		}
	}

	want(shared, "10.1.0.3", "fd01::1", "fe80::1")
	w.set(1, 1, false)
	run(t, w.toGuest, arp(1, someone, "10.1.0.3", "10.1.0.3"))
	want(shared, "fd01::1", "fe80::1")
}

// TestSentToHidden checks that a packet that reaches a hidden member directly counts as misdirected. It goes to the
// slot's previous owner, unless it clearly starts a new flow.
func TestSentToHidden(t *testing.T) {
	w := hide(t)
	w.set(1, 0, true)
	toMe := func(l4proto byte, l4 []byte) []byte {
		f := testPacket(client, server, l4proto, l4...)
		copy(f, mac(1))
		return f
	}
	w.want("a datagram", "to 0", toMe(17, udp(1000, 53)))
	w.want("the middle of TCP", "to 0", toMe(6, tcp(1000, 80, ack)))
	w.want("a datagram that was sent on", "stays", detoured(decide, toMe(17, udp(1002, 53))))
	w.want("the next one of that flow", "stays", toMe(17, udp(1002, 53)))
	w.want("a new connection", "stays", toMe(6, tcp(1004, 80, syn)))

	a := watch(t, nil)
	a.owner(1, 0)
	f := testPacket(client, server, 17, udp(1000, 53)...)
	a.want("at the other one, it does not go back", "stays", detoured(decide, f))
}

// TestStraightFromSwitch checks that a hidden member whose host knows the other members' flows serves all other packets
// that a switch sends to it.
func TestStraightFromSwitch(t *testing.T) {
	w := hide(t)
	toMe := func(f []byte) []byte { copy(f, mac(1)); return f }
	old := Known{Flow: Flow{
		Proto: 17, Ends: [2]netip.AddrPort{netip.MustParseAddrPort(client + ":1000"),
			netip.MustParseAddrPort(server + ":53")},
	}}
	must(t, w.Know([]Known{old}, 0))
	s := Split{Hidden: true, Informed: true}
	for i := range s.Owner {
		s.Owner[i] = 1
	}
	must(t, w.Set(s))
	if got, err := w.Split(); got != s || err != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, s)
	}
	w.want("an old flow", "to 0", toMe(testPacket(client, server, 17, udp(1000, 53)...)))
	w.want("a new flow", "stays", toMe(testPacket(client, server, 17, udp(1002, 53)...)))
	w.want("a new connection", "stays", toMe(testPacket(client, server, 6, tcp(1002, 80, syn)...)))
	w.want("the middle of one that nobody has seen", "to 0", toMe(testPacket(client, server, 6, tcp(1004, 80, ack)...)))
}
