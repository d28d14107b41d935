package guestnet

import (
	"net"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"github.com/hamgr/hamgr/test/check"
)

var guestMAC, otherMAC = net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}, net.HardwareAddr{0x52, 0x54, 0, 0, 0, 2}

func TestHostThatClientsReachIsNotCutOff(t *testing.T) {
	simulate(t, 3, func(s *site) {
		h1 := s.hosts[0]
		s.do(func() { h1.serving = true })
		h1.setSilent(true)
		s.after(20*time.Second, "unknown healthy healthy")
		s.do(func() { h1.serving = false })
		s.stays(servedFor, "unknown healthy healthy")
		s.after(2*time.Minute, firstFailed)

		s.do(func() { h1.serving = true })
		time.Sleep(10 * time.Second)
		h1.setSilent(false)
		s.after(10*time.Second, allHealthy)
		s.do(func() { h1.serving = false }) // The earlier proof says nothing about the next fault.
		h1.setSilent(true)
		s.after(7*time.Second, firstFailed)
	})
}

func segment(t testing.TB, to net.HardwareAddr, tcp layers.TCP) []byte {
	buffer := gopacket.NewSerializeBuffer()
	check.Must(t, gopacket.SerializeLayers(buffer, gopacket.SerializeOptions{FixLengths: true},
		&layers.Ethernet{SrcMAC: otherMAC, DstMAC: to, EthernetType: layers.EthernetTypeIPv4},
		&layers.IPv4{Version: 4, Protocol: layers.IPProtocolTCP, SrcIP: net.IP{192, 0, 2, 1},
			DstIP: net.IP{192, 0, 2, 2}},
		&tcp, make(gopacket.Payload, 500)))
	return buffer.Bytes()
}

func FuzzRepeatedFrameProvesNothing(f *testing.F) {
	f.Add(segment(f, guestMAC, layers.TCP{ACK: true, Ack: 1}))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, frame []byte) {
		a := ackWatcher{acks: map[[2]gopacket.Flow]uint32{}}
		for range 2 {
			if a.advances(frame) {
				t.Errorf("got progress from %x, want none", frame)
			}
		}
	})
}

func TestHostWithoutGuestsWatchesNoClients(t *testing.T) {
	w, h := idleWorker()
	w.users, h.serving = users{}, true
	if served := w.servesClients(); served || h.site.watchers > 0 {
		t.Errorf("got served: %t and %d watchers, want neither", served, h.site.watchers)
	}
}
