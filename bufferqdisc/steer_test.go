package bufferqdisc

import (
	"bytes"
	"encoding/binary"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/bufferqdisc/steer"
)

// member attaches package steer to a lab's guest, as a hidden member of a group.
func member(t *testing.T, l *lab) {
	t.Helper()
	g := steer.Guest{Member: 1}
	for _, one := range l.guests {
		g.NICs = append(g.NICs, steer.NIC{
			Tap: one.name, MAC: one.mac, Members: []net.HardwareAddr{clientMAC, one.mac}, Divided: true,
		})
	}
	must(t, steer.Attach(g, steer.Split{Hidden: true}))
}

// question is an ARP request for 10.0.0.2 from a guest with the address 10.0.0.1.
func question(g *guest) []byte {
	p := frame(g.mac, clientMAC, 0x0806, 0x00010800, 60)
	copy(p[vnetHeader+18:], []byte{6, 4, 0, 1})
	copy(p[vnetHeader+28:], []byte{10, 0, 0, 1})
	copy(p[vnetHeader+38:], []byte{10, 0, 0, 2})
	return p
}

// TestMemberOfAGroup checks that the programs of package steer let no frame bypass a closed gate or a buffer, whichever
// was attached first. Each frame leaves once, and neither side removes what the other needs.
func TestMemberOfAGroup(t *testing.T) {
	eachBackend(t, func(t *testing.T, backend string) {
		for _, first := range []string{"member", "gate"} {
			t.Run(first+" first", func(t *testing.T) {
				l := newLab(t, 1)
				before, g := l.Traces(), l.guests[0]
				if first == "member" {
					member(t, l)
					if left, err := Left(l.taps()); left || err != nil {
						t.Errorf("a member of a group counts as protected: %v, %v", left, err)
					}
				}
				gate := gateOn(t, l, time.Time{})
				if first == "gate" {
					member(t, l)
				}
				datagram := ipFrame(g, false, 17, []byte("hello"), 0, false)
				want := func(when string, n int) {
					t.Helper()
					got, err := l.await(n)
					if must(t, err); len(got) != n {
						t.Fatalf("%s: got %d frames, want %d", when, len(got), n)
					}
					for _, p := range got {
						if typeOf(p) == 0x0806 && binary.BigEndian.Uint32(p[vnetHeader+28:]) != 0 {
							t.Errorf("%s: the hidden guest was heard: %x", when, p)
						}
					}
				}
				send := func() { l.write(g, datagram); l.write(g, question(g)) }
				send()
				want("closed gate", 0)
				must(t, gate.Extend(inAnHour()))
				send()
				want("open gate", 2)

				b := setUp(t, l, backend, 0)
				must(t, b.Hold())
				send()
				want("held", 0)
				commit(t, b)
				want("released", 2)
				must(t, b.Teardown())

				must(t, gate.Extend(time.Time{}))
				must(t, steer.Detach(l.taps()))
				send()
				want("closed gate, and no member any more", 0)
				member(t, l)
				must(t, gate.Close())
				send()
				want("no gate", 2)
				must(t, Clear(l.taps()))
				if _, err := steer.Open(l.taps()); err != nil {
					t.Errorf("Clear removes what it did not leave: %v", err)
				}
				must(t, steer.Detach(l.taps()))
				l.WantTraces(before)
			})
		}
	})
}

// TestCutMember checks that frames for other members are still forwarded while the input handler blocks all traffic to
// the guest.
func TestCutMember(t *testing.T) {
	for _, first := range []string{"member", "cut"} {
		t.Run(first+" first", func(t *testing.T) {
			l := newLab(t, 1)
			before, g := l.Traces(), l.guests[0]
			if first == "member" {
				member(t, l)
			}

			must(t, input.Cut(l.taps()))
			if first == "cut" {
				member(t, l)
			}
			p := ipFrame(g, false, 17, []byte("hello"), 0, false)
			copy(p[vnetHeader:], g.mac)
			copy(p[vnetHeader+6:], markerMAC)
			_, err := unix.Write(l.marker, p)
			must(t, err)
			if got, err := l.await(1); err != nil || len(got) != 1 ||
				!bytes.Equal(got[0][vnetHeader:vnetHeader+6], clientMAC) {
				t.Errorf("the other member got %x, %v", got, err)
			}

			must(t, steer.Detach(l.taps()))
			must(t, input.Clear(l.taps()))
			l.WantTraces(before)
		})
	}
}
