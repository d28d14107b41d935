package bufferqdisc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

const (
	ipOffset     = vnetHeader + 14
	protocolVRRP = 112
)

var realTime = []string{"udp:5004", "udp:10000-20000", "bfd", "vrrp"}

// segment returns a frame with the given IP protocol, whose payload begins with two ports.
func (l *lab) segment(v6 bool, protocol byte, from, to uint16) []byte {
	p := ipFrame(l.guests[0], v6, unix.IPPROTO_UDP, make([]byte, 40), 0, false)
	ports := p[len(p)-48:]
	binary.BigEndian.PutUint16(ports, from)
	binary.BigEndian.PutUint16(ports[2:], to)
	if v6 {
		return withIPByte(p, 6, protocol)
	}
	return withIPByte(p, 9, protocol)
}

func (l *lab) voice() []byte { return l.segment(false, unix.IPPROTO_UDP, 10000, 4000) }

func withIPByte(frame []byte, offset int, value byte) []byte {
	frame[ipOffset+offset] = value
	return frame
}

func withTags(frame []byte, tags int) []byte {
	return slices.Insert(frame, ipOffset-2, bytes.Repeat([]byte{0x81, 0, 0, 7}, tags)...)
}

// wantPassed sends a frame, and checks that it either arrives without causing a checkpoint, or waits for one.
func (l *lab) wantPassed(b Buffer, name string, frame []byte, want bool) {
	l.t.Helper()
	before := Packets(b)
	l.write(l.guests[0], frame)
	var arrived [][]byte
	check.Until(l.t, name+" arrives or is held", func() bool {
		arrived, _ = l.arrived()
		return len(arrived) > 0 || b.Stats().HeldPackets > 0
	})
	if passed, counted := len(arrived) > 0, Packets(b) != before; passed != want || counted == want {
		l.t.Fatalf("%s: got passed %v and counted %v, want passed %v", name, passed, counted, want)
	}
	if want {
		if woken, err := b.AwaitOutput(l.t.Context(), time.Now().Add(5*time.Millisecond)); woken || err != nil {
			l.t.Fatalf("%s causes a checkpoint (%v)", name, err)
		}
		return
	}
	commit(l.t, b)
	if released, err := l.await(1); len(released) != 1 {
		l.t.Fatalf("%s: got %d frames after the commit (%v), want one", name, len(released), err)
	}
}

func openBypass(t *testing.T, b Buffer) *Bypass {
	t.Helper()
	withoutBridgeFilters()
	bypass := BypassOf(b)
	must(t, bypass.Select(realTime))
	must(t, bypass.Extend(whenever))
	return bypass
}

// withoutBridgeFilters keeps br_netfilter, if the kernel has it, from dropping the tests' malformed packets.
func withoutBridgeFilters() {
	for _, table := range []string{"iptables", "ip6tables"} {
		os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-"+table, []byte("0"), 0)
	}
}

func TestBypassSelectsPackets(t *testing.T) {
	const udp, tcp = unix.IPPROTO_UDP, unix.IPPROTO_TCP
	eachHeld(t, 1, 0, func(t *testing.T, l *lab, b Buffer) {
		openBypass(t, b)
		for _, c := range []struct {
			protocol byte
			from, to uint16
			passes   bool
		}{
			{udp, 5004, 1, true}, {udp, 10000, 1, true}, {udp, 20000, 1, true}, {protocolVRRP, 0, 0, true},
			{udp, 49152, 3784, true}, {udp, 3785, 3785, true}, {udp, 32768, 4784, true},
			{udp, 9999, 1, false}, {udp, 20001, 1, false}, {udp, 0, 0, false},
			{udp, 5060, 15000, false}, {udp, 5060, 3784, false},
			{tcp, 10000, 10000, false}, {tcp, 49152, 3784, false}, {unix.IPPROTO_FRAGMENT, 10000, 1, false},
		} {
			for tags := range 3 {
				for _, v6 := range []bool{false, true} {
					frame := withTags(l.segment(v6, c.protocol, c.from, c.to), tags)
					l.wantPassed(b, fmt.Sprintf("%+v, IPv6 %v, %d tags", c, v6, tags), frame, c.passes)
				}
			}
		}

		l.wantPassed(b, "IPv4 options", slices.Insert(withIPByte(l.voice(), 0, 0x46), ipOffset+20, 1, 1, 1, 1), true)
		for name, frame := range map[string][]byte{
			"options that look like ports": withIPByte(l.voice(), 0, 0x47),
			"first fragment":               withIPByte(l.voice(), 6, 0x20),
			"later fragment":               withIPByte(l.voice(), 7, 1),
			"wrong version":                withIPByte(l.voice(), 0, 0x55),
			"truncated header":             l.voice()[:ipOffset+24],
			"too many tags":                withTags(l.voice(), 4),
			"not IP":                       withIPByte(l.voice(), -2, 0x90),
		} {
			l.wantPassed(b, name, frame, false)
		}
	})
}

func TestBypassFollowsItsLeaseAndItsList(t *testing.T) {
	eachBackend(t, func(t *testing.T, backend string) {
		l := newLab(t, 2)
		before := l.Traces()
		b := setUp(t, l, backend, 0)
		bypass := BypassOf(b)
		must(t, bypass.Extend(whenever))
		must(t, bypass.Select(realTime))
		l.wantOpen()
		must(t, b.Hold())
		l.wantPassed(b, "before the first lease", l.voice(), false)

		expiry := time.Now().Add(time.Millisecond)
		must(t, openBypass(t, b).Extend(expiry))
		check.Until(t, "the lease expires", func() bool { return time.Now().After(expiry) })
		l.wantPassed(b, "after the lease", l.voice(), false)
		must(t, bypass.Extend(whenever))
		l.wantPassed(b, "with a new lease", l.voice(), true)
		if bypass.Select([]string{"tcp:80"}) == nil {
			t.Error("TCP was accepted")
		}
		l.wantPassed(b, "after an invalid list", l.voice(), true)
		if err := bypass.Extend(whenever.Round(0)); !errors.Is(err, ErrWallClock) {
			t.Errorf("got %v, want ErrWallClock", err)
		}
		l.wantPassed(b, "after an invalid lease", l.voice(), false)

		must(t, openBypass(t, b).Select([]string{"udp:5004"}))
		l.wantPassed(b, "removed ports", l.voice(), false)
		l.wantPassed(b, "removed BFD", l.segment(false, unix.IPPROTO_UDP, 49152, 3784), false)
		l.wantPassed(b, "removed VRRP", l.segment(false, protocolVRRP, 0, 0), false)
		must(t, b.Teardown())
		l.WantTraces(before)
	})
}

func TestBypassOpensNoFence(t *testing.T) {
	for name, fence := range map[string]func(*lab, Buffer) error{
		"abandoned": func(_ *lab, b Buffer) error { return b.Abandon() },
		"left":      func(_ *lab, b Buffer) error { return b.Leave() },
		"gate": func(l *lab, _ Buffer) error {
			gate, err := NewGate("guest", l.taps(), time.Time{})
			l.t.Cleanup(gate.Abandon)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachHeld(t, 1, 0, func(t *testing.T, l *lab, b Buffer) {
				bypass := openBypass(t, b)
				must(t, fence(l, b))
				if err := bypass.Select(realTime); errors.Is(err, ErrCut) == (name == "gate") {
					t.Errorf("got %v from Select", err)
				}
				must(t, bypass.Extend(whenever))
				l.write(l.guests[0], l.voice())
				must(t, l.wantSeqs())
				must(t, Clear(l.taps()))
				if left, err := Left(l.taps()); left || err != nil {
					t.Errorf("a filter is left (%v)", err)
				}
			})
		})
	}
}

func TestBypassAndRemovedFilters(t *testing.T) {
	eachHeld(t, 1, 0, func(t *testing.T, l *lab, b Buffer) {
		for _, step := range []func() error{
			func() error { return BypassOf(b).Select(realTime) },
			func() error { _, err := b.EndEpoch(); return err },
		} {
			must(t, netlink.QdiscDel(clsact(byName(t, "g0"))))
			if err := step(); !errors.Is(err, ErrLost) {
				t.Fatalf("got %v, want ErrLost", err)
			}
			must(t, b.Open())
			must(t, b.Hold())
			openBypass(t, b)
			l.wantPassed(b, "after the repair", l.voice(), true)
		}
	})
}
