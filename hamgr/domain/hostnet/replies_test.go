package hostnet

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/net/bpf"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestIsReply checks that only TCP segments with the ACK flag count as replies.
func TestIsReply(t *testing.T) {
	vm, err := bpf.NewVM(isReply)
	check.Must(t, err)
	eth := func(protocol layers.EthernetType) *layers.Ethernet {
		return &layers.Ethernet{
			SrcMAC: make(net.HardwareAddr, 6), DstMAC: make(net.HardwareAddr, 6), EthernetType: protocol,
		}
	}
	ip4 := &layers.IPv4{
		Version: 4, TTL: 9, Protocol: layers.IPProtocolTCP, SrcIP: net.IPv4(10, 0, 0, 1), DstIP: net.IPv4(10, 0, 0, 2),
	}
	options, udp4 := *ip4, *ip4
	options.Options = []layers.IPv4Option{{OptionType: 7, OptionLength: 7, OptionData: make([]byte, 5)}, {}}
	udp4.Protocol = layers.IPProtocolUDP
	ip6 := &layers.IPv6{Version: 6, NextHeader: layers.IPProtocolTCP, SrcIP: net.IPv6loopback, DstIP: net.IPv6loopback}

	for name, c := range map[string]struct {
		frame []gopacket.SerializableLayer
		want  bool
	}{
		"an answer": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), ip4,
			&layers.TCP{ACK: true, PSH: true}}, true},
		"a tickle ACK": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), ip4,
			&layers.TCP{ACK: true, Window: 1024}}, false},
		"a small window": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), ip4,
			&layers.TCP{ACK: true, Ack: 7, Window: 1024}}, true},
		"with options": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), &options,
			&layers.TCP{ACK: true}}, true},
		"a new connection": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), ip4,
			&layers.TCP{SYN: true}}, false},
		"one, with options": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), &options,
			&layers.TCP{SYN: true}}, false},
		"IPv6": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv6), ip6,
			&layers.TCP{ACK: true}}, true},
		"IPv6, a new connection": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv6), ip6,
			&layers.TCP{SYN: true}}, false},
		"UDP": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), &udp4,
			gopacket.Payload("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")}, false},
		"ARP": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeARP), gopacket.Payload("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")}, false},
	} {
		b := gopacket.NewSerializeBuffer()
		if err := gopacket.SerializeLayers(b, gopacket.SerializeOptions{FixLengths: true}, c.frame...); err != nil {
			t.Fatal(name, err)
		}
		if n, err := vm.Run(b.Bytes()); err != nil || n > 0 != c.want {
			t.Errorf("%s: got the verdict %d (%v), want a match = %v", name, n, err, c.want)
		}
	}
}

// TestFirstReply runs in its own network namespace, which has no other traffic.
func TestFirstReply(t *testing.T) {
	host := bridge.NewHost(t)
	host.Up("lo")
	replies, err := WatchReplies([]NIC{{Tap: "lo"}, {Tap: "gone"}})
	if err == nil || len(replies) != 1 {
		t.Fatalf("got %d sockets and the error %v, want one socket and an error for the missing tap", len(replies), err)
	}
	question, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9})
	host.Must(err)
	defer question.Close()
	_, err = question.Write([]byte("?"))
	host.Must(err)
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	host.Must(err)
	defer l.Close()
	before := time.Now()
	conn, err := net.DialTCP("tcp4", nil, l.Addr().(*net.TCPAddr))
	host.Must(err)
	defer conn.Close()
	if at := replies.First(t.Context()); at.Before(before) {
		t.Errorf("got the first reply at %v, want it after %v", at, before)
	}
	silent, _ := WatchReplies([]NIC{{Tap: "lo"}})
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if at := silent.First(ctx); !at.IsZero() {
		t.Errorf("got a reply at %v, want none", at)
	}
}
