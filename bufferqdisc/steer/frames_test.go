package steer

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/cilium/ebpf"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/test/check"
)

// mac returns the MAC address of a member. Numbers from 100 on are clients.
func mac(i byte) net.HardwareAddr { return net.HardwareAddr{0x52, 0x54, 0, 0, 0, i} }

var someone = mac(100)

func ether(src, dst net.HardwareAddr, kind uint16, b []byte) []byte {
	return slices.Concat(dst, src, binary.BigEndian.AppendUint16(nil, kind), b)
}

// testPacket is an IP packet with its Ethernet header, addressed to member 0.
func testPacket(src, dst string, proto byte, l4 ...byte) []byte {
	a, b := netip.MustParseAddr(src), netip.MustParseAddr(dst)
	if a.Is4() {
		return ether(someone, mac(0), 0x0800, ip4(a, b, proto, l4))
	}
	return ether(someone, mac(0), 0x86dd, ip6(a, b, proto, l4))
}

func ip4(src, dst netip.Addr, proto byte, l4 []byte) []byte {
	h := []byte{0x45, 0, 0, 0, 0, 77, 0, 0, 64, proto, 0, 0}
	binary.BigEndian.PutUint16(h[2:], uint16(20+len(l4)))
	return slices.Concat(h, src.AsSlice(), dst.AsSlice(), l4)
}

func ip6(src, dst netip.Addr, proto byte, l4 []byte) []byte {
	return slices.Concat([]byte{0x60, 0, 0, 0, 0, byte(len(l4)), proto, 255}, src.AsSlice(), dst.AsSlice(), l4)
}

func ports(src, dst uint16) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, src), dst)
}

func udp(src, dst uint16) []byte { return append(ports(src, dst), 0, 16, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8) }

const (
	fin, syn, rst, ack = 1, 2, 4, 16
)

func tcp(src, dst uint16, flags byte) []byte {
	return append(ports(src, dst), 0, 0, 0, 0, 0, 0, 0, 0, 0x50, flags, 0, 0, 0, 0, 0, 0)
}

// back returns the same packet in the opposite direction.
func back(f []byte) []byte {
	f = slices.Clone(f)
	swap := func(at, n int) {
		old := slices.Clone(f[at : at+n])
		copy(f[at:], f[at+n:at+2*n])
		copy(f[at+n:], old)
	}
	l4, proto := 34, f[23]
	if f[12] == 8 {
		swap(26, 4)
	} else {
		swap(22, 16)
		l4, proto = 54, f[20]
	}
	swap(0, 6)
	switch proto {
	case 6, 17, 132:
		swap(l4, 2)
	case 1:
		f[l4] = 0 // an echo reply
	case 58:
		f[l4] = 129
	}
	return f
}

// icmpError returns an ICMP error about a packet from src to dst.
func icmpError(kind byte, ip []byte) []byte { return append([]byte{kind, 4, 0, 0, 0, 0, 5, 0}, ip...) }

// These are the instructions that a forwarded frame can carry; see steer.c.
const (
	decide = 1
	keep   = 2
)

// detoured returns a frame as another member's host would forward it.
func detoured(todo byte, f []byte) []byte {
	f = slices.Clone(f)
	copy(f[6:], append(slices.Clone(Detour[:]), 3, todo))
	return f
}

// watched is a guest whose programs receive the test's frames.
type watched struct {
	testing.TB
	Tables
	at                 attachment
	toGuest, fromGuest *ebpf.Program
}

const bridgeIndex = 1

// watch loads the programs for member 0 of three.
func watch(t testing.TB, change func(*attachment)) *watched {
	t.Helper()
	check.NeedRoot(t)
	m, err := newMaps(8192)
	must(t, err)
	t.Cleanup(func() { m.close() })
	w := &watched{TB: t, Tables: Tables{maps: m, taps: map[uint32]string{7: "tap"}}, at: attachment{
		Guest: Guest{Host: 9},
		NIC:   NIC{MAC: mac(0), Members: []net.HardwareAddr{mac(0), mac(1), mac(2)}, Divided: true},
		maps:  m, tap: 7, bridge: bridgeIndex,
	}}
	if change != nil {
		change(&w.at)
	}
	w.member = w.at.Member
	w.toGuest, w.fromGuest = w.programs(w.at)
	w.owner(0, 0)
	return w
}

// asMember configures the programs for another member.
func asMember(i int) func(*attachment) {
	return func(s *attachment) { s.Member, s.MAC = i, mac(byte(i)) }
}

func (w *watched) programs(s attachment) (toGuest, fromGuest *ebpf.Program) {
	w.Helper()
	p, err := load(s)
	must(w, err)
	w.Cleanup(func() { p.Close() })
	return p.ToGuest, p.FromGuest
}

// owner assigns all slots to a member, and records their previous owner.
func (w *watched) owner(now, before uint8) { w.set(now, before, false) }

func (w *watched) set(now, before uint8, hidden bool) {
	w.Helper()
	s := Split{Hidden: hidden}
	for i := range Slots {
		s.Owner[i], s.Prev[i] = now, before
	}
	must(w, w.Set(s))
}

func run(t testing.TB, p *ebpf.Program, f []byte) (verdict int32, out []byte) {
	t.Helper()
	got, out, err := p.Test(f)
	must(t, err)
	return int32(got), out
}

// to returns the fate of a frame that is sent to the guest: "stays", "dropped", or the number of the member that it is
// forwarded to.
func (w *watched) to(f []byte) string {
	w.Helper()
	switch verdict, out := run(w, w.toGuest, f); verdict {
	case bpf.Continue:
		return "stays"
	case bpf.Drop:
		return "dropped"
	case 7: // TC_ACT_REDIRECT
		if source := [4]byte(out[6:]); source != [4]byte(Detour[:]) || out[10] != w.at.Host {
			w.Errorf("sent on with the source %v: switches would look for it here", net.HardwareAddr(out[6:12]))
		}
		if !slices.Equal(out[12:], f[12:]) {
			w.Error("sent on and changed")
		}
		return "to " + string('0'+out[5])
	default:
		w.Errorf("verdict %d", verdict)
		return "?"
	}
}

// from sends a frame from the guest.
func (w *watched) from(f []byte) {
	w.Helper()
	if verdict, out := run(w, w.fromGuest, f); verdict != bpf.Continue || !slices.Equal(out, f) {
		w.Errorf("verdict %d about what the guest sends", verdict)
	}
}

func (w *watched) want(what, want string, f []byte) {
	w.Helper()
	if got := w.to(f); got != want {
		w.Errorf("%s: %s, not %s", what, got, want)
	}
}
