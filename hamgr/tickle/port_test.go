package tickle

import (
	"bytes"
	"net"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

func TestNoTickleFromAnAddressThatAPeerHasTaken(t *testing.T) {
	h := bridge.NewHost(t)
	h.Bridge("br0")
	guest, peer := h.Tap("g0", "br0"), h.Tap("g1", "br0")
	before := h.Traces()
	port, err := Open("g0", "br0")
	h.Must(err)
	built := func(frame []byte, err error) []byte { h.Must(err); return frame }
	write := func(tap int, frame []byte) {
		_, err := unix.Write(tap, slices.Concat(make([]byte, bridge.VnetHeader), frame))
		h.Must(err)
	}
	received := func() (all []byte) {
		for frame := make([]byte, 2000); ; {
			n, err := unix.Read(peer, frame)
			if err != nil {
				return all
			}
			all = append(all, frame[:n]...)
		}
	}
	card, other := net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}, net.HardwareAddr{0x52, 0x54, 0, 0, 0, 3}
	check.Until(t, "the ports forward", func() bool {
		write(guest, built(ethernet.Announcement(card, families[0].Peer.Addr())))
		return bytes.Contains(received(), card)
	})
	noSegments := func() {
		h.Must(port.Read(func(s Segment) { t.Errorf("got %+v, want no tickle ACK to count as the guest's segment", s) }))
	}

	for _, c := range families {
		address := c.Guest.Addr()
		fromPeer := built(ethernet.Announcement(other, address))
		for _, step := range []struct {
			what           string
			tap            int
			claim          []byte
			asks, tickling bool
		}{
			{"at first", guest, built(ethernet.Announcement(card, address)), true, false},
			{"a claim in another VLAN", peer, ethernet.InVLAN(fromPeer, 7), false, true},
			{"the peer's claim", peer, fromPeer, false, false},
			{"the guest's claim", guest, built(ethernet.Announcement(card, address)), false, true},
		} {
			write(step.tap, step.claim)
			noSegments()
			h.Must(port.TickleUnlessTaken(c))
			got := received()
			asks, tickling := bytes.Contains(got, built(ethernet.Probe(card, address))), bytes.Contains(got, built(Frame(c)))
			if asks != step.asks || tickling != step.tickling {
				t.Errorf("%s, %s: got a question = %t and a tickle = %t, want %t and %t",
					address, step.what, asks, tickling, step.asks, step.tickling)
			}
		}
	}
	noSegments()
	noSegments()
	h.WantTraces(before) // An idle port needs no device.

	h.Must(port.Tickle(families[0]))
	port.Close()
	h.WantTraces(before)

	received()
	detached, err := Open("g0", "")
	h.Must(err)
	defer detached.Close()
	if err := detached.Tickle(families[0]); err != nil || bytes.Contains(received(), card) {
		t.Errorf("got a tickle or %v without a bridge, want neither", err)
	}
	detached.tap.Name, detached.bridge = "gone", "br0"
	if detached.Tickle(families[0]) == nil || detached.TickleUnlessTaken(families[0]) == nil {
		t.Error("got no error for a missing tap")
	}
}
