package guestnet

import (
	"net"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAdvancingAcknowledgementsCount(t *testing.T) {
	host := bridge.NewHost(t)
	host.Must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	host.Up("eth1", "switch")
	if _, err := watchAcks("eth1 and missing", nil); err == nil {
		t.Error("got no error for a missing uplink, want one")
	}
	watcher, err := watchAcks("lo and eth1", []net.HardwareAddr{guestMAC, {2, 0, 0, 0, 0, 9}})
	host.Must(err)
	defer watcher.close()
	incoming, outgoing := bridge.Socket(t, "switch", false), bridge.Socket(t, "eth1", false)
	send := func(socket int, to net.HardwareAddr, tcp layers.TCP) {
		_, err := unix.Write(socket, append(make([]byte, bridge.VnetHeader), segment(t, to, tcp)...))
		host.Must(err)
	}

	ack := uint32(1)
	for ; ack < 5; ack++ {
		send(incoming, guestMAC, layers.TCP{SrcPort: 1, ACK: true, Ack: 7})
		send(incoming, guestMAC, layers.TCP{SrcPort: 2, Ack: ack})
		send(incoming, guestMAC, layers.TCP{SrcPort: 3, ACK: true, SYN: true, Ack: ack})
		send(incoming, otherMAC, layers.TCP{SrcPort: 4, ACK: true, Ack: ack})
		send(outgoing, guestMAC, layers.TCP{SrcPort: 5, ACK: true, Ack: ack})
	}
	if watcher.served() {
		t.Error("got a served client, want none before an acknowledgement advances")
	}
	check.Until(t, "a client is served", func() bool {
		ack++
		send(incoming, guestMAC, layers.TCP{SrcPort: 6, ACK: true, Ack: ack})
		return watcher.served()
	})
}

func TestAcknowledgementsAreComparedAcrossCalls(t *testing.T) {
	host := bridge.NewHost(t)
	tap := host.Tap("eth1", "")
	host.Up("eth1")
	tooMany := append([]net.HardwareAddr{guestMAC}, slices.Repeat([]net.HardwareAddr{otherMAC}, 2*maxWatchedMACs)...)
	watcher, err := watchAcks("eth1", tooMany)
	host.Must(err)
	defer watcher.close()

	var ack uint32
	acknowledgeTwice := func() bool {
		ack++
		frame := append(make([]byte, bridge.VnetHeader), segment(t, guestMAC, layers.TCP{ACK: true, Ack: ack})...)
		for range 2 {
			_, err := unix.Write(tap, frame)
			host.Must(err)
		}
		return watcher.served()
	}
	check.Until(t, "a client is served", acknowledgeTwice)

	watcher.close()
	if acknowledgeTwice() {
		t.Error("got a served client from a closed watcher, want none")
	}
}

func TestRememberedConnectionsAreLimited(t *testing.T) {
	for connections, want := range map[int]int{maxBacklog: maxBacklog, maxBacklog + 1: 0} {
		a := ackWatcher{acks: map[[2]gopacket.Flow]uint32{}}
		for port := range connections {
			a.advances(segment(t, guestMAC, layers.TCP{SrcPort: layers.TCPPort(port), ACK: true}))
		}
		a.served()
		if len(a.acks) != want {
			t.Errorf("got %d of %d connections, want %d", len(a.acks), connections, want)
		}
	}
}

func TestRefusedFilterIsAnError(t *testing.T) {
	bridge.NewHost(t)
	withoutReturn := []bpf.RawInstruction{{}}
	if err := new(ackWatcher).listen("lo", withoutReturn); err == nil {
		t.Error("got no error, want one")
	}
}
