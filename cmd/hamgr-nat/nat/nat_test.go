package nat

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/test/check"
)

var (
	laptop, phone = end("10.0.0.1:5000"), end("10.0.0.2:5000")
	web           = end("203.0.113.1:80")
)

var must = check.Must

func end(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

// build returns a packet with valid checksums. The identifier of an echo takes the place of the inside port.
func build(proto layers.IPProtocol, from, to netip.AddrPort, flags string) []byte {
	ip := &layers.IPv4{Version: 4, TTL: 64, Protocol: proto, SrcIP: from.Addr().AsSlice(), DstIP: to.Addr().AsSlice()}
	var l gopacket.SerializableLayer = gopacket.Payload("other")
	switch proto {
	case layers.IPProtocolTCP:
		l = &layers.TCP{SrcPort: layers.TCPPort(from.Port()), DstPort: layers.TCPPort(to.Port()), Seq: 7,
			SYN: strings.Contains(flags, "S"), FIN: strings.Contains(flags, "F"), ACK: strings.Contains(flags, "A")}
	case layers.IPProtocolUDP:
		l = &layers.UDP{SrcPort: layers.UDPPort(from.Port()), DstPort: layers.UDPPort(to.Port())}
	case layers.IPProtocolICMPv4:
		l = &layers.ICMPv4{
			TypeCode: layers.CreateICMPv4TypeCode(layers.ICMPv4TypeEchoRequest, 0), Id: from.Port(), Seq: 3,
		}
		if flags == "reply" {
			l = &layers.ICMPv4{
				TypeCode: layers.CreateICMPv4TypeCode(layers.ICMPv4TypeEchoReply, 0), Id: to.Port(), Seq: 3,
			}
		}
	}
	if over, ok := l.(interface {
		SetNetworkLayerForChecksum(gopacket.NetworkLayer) error
	}); ok {
		if err := over.SetNetworkLayerForChecksum(ip); err != nil {
			panic(err)
		}
	}
	b := gopacket.NewSerializeBuffer()
	if err := gopacket.SerializeLayers(b, gopacket.SerializeOptions{FixLengths: true, ComputeChecksums: true},
		ip, l, gopacket.Payload("odd")); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// gate is a NAT whose output the test receives.
type gate struct {
	*testing.T
	*NAT
	f    *vnf.Function
	sent [][]byte
}

func (g *gate) Write(p []byte) (int, error) {
	g.sent = append(g.sent, bytes.Clone(p))
	return len(p), nil
}

// pass returns the translated packet, or nil if it is dropped.
func (g *gate) pass(p []byte) Packet {
	g.sent = nil
	g.f.Handle(bytes.Clone(p))
	if len(g.sent) == 0 {
		return nil
	}
	return g.sent[0]
}

// port sends a packet, checks its translation, and returns its outside port.
func (g *gate) port(proto layers.IPProtocol, from, to netip.AddrPort, flags string) uint16 {
	g.Helper()
	got := g.pass(build(proto, from, to, flags))
	if got == nil {
		g.Fatalf("%v from %s is dropped", proto, from)
	}
	port := got.End(Source).Port
	if want := build(proto, netip.AddrPortFrom(netip.AddrFrom4(g.Outside), port), to, flags); !bytes.Equal(got, want) {
		g.Fatalf("%v from %s is\n%x, and should be\n%x", proto, from, got, want)
	}
	return port
}

func inGate(t *testing.T, do func(*gate)) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{
			T: t, NAT: &NAT{Outside: [4]byte{198, 51, 100, 7},
				Inside: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}},
		}
		g.f = vnf.New(g.NAT, vnf.Config{Out: g})
		defer g.f.Close()
		must(t, g.f.Obey(vnf.Order{Generation: 1, Role: vnf.Master}))
		synctest.Wait()
		do(g)
	})
}

func TestTranslate(t *testing.T) {
	inGate(t, func(g *gate) {
		for _, proto := range []layers.IPProtocol{layers.IPProtocolTCP, layers.IPProtocolUDP, layers.IPProtocolICMPv4} {
			port := g.port(proto, laptop, web, "")
			if g.port(proto, laptop, end("203.0.113.2:81"), "") != port || g.port(proto, phone, web, "") == port {
				t.Errorf("%v: a port outside is for one end inside", proto)
			}
			answer := g.pass(build(proto, web, netip.AddrPortFrom(netip.AddrFrom4(g.Outside), port), "reply"))
			if want := build(proto, web, laptop, "reply"); !bytes.Equal(answer, want) {
				t.Errorf("%v: the answer is\n%x, and should be\n%x", proto, answer, want)
			}
		}

		part := build(layers.IPProtocolUDP, laptop, web, "")
		part[6] = 0x20
		for what, p := range map[string][]byte{
			"nobody's port": build(layers.IPProtocolUDP, web, end("198.51.100.7:99"), ""), "a part of a packet": part,
			"GRE": build(layers.IPProtocolGRE, laptop, web, ""), "nothing": {}, "IPv6": {0x60, 0, 0},
			"half a header": part[:22],
		} {
			if got := g.pass(p); got != nil {
				t.Errorf("%s: got %x, want the packet dropped", what, got)
			}
		}
	})
}

// TestHairpin checks that two inside hosts can communicate through their outside endpoints.
func TestHairpin(t *testing.T) {
	inGate(t, func(g *gate) {
		outside := func(port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.AddrFrom4(g.Outside), port) }
		for _, proto := range []layers.IPProtocol{layers.IPProtocolTCP, layers.IPProtocolUDP} {
			server, client := outside(g.port(proto, phone, web, "")), outside(g.port(proto, laptop, web, ""))
			for _, c := range []struct{ from, to, wantFrom, wantTo netip.AddrPort }{
				{laptop, server, client, phone}, {phone, client, server, laptop},
			} {
				got, want := g.pass(build(proto, c.from, c.to, "")), build(proto, c.wantFrom, c.wantTo, "")
				if !bytes.Equal(got, want) {
					t.Errorf("%v from %s to %s is\n%x, and should be\n%x", proto, c.from, c.to, got, want)
				}
			}
		}
	})
}

// TestSilence checks that mappings expire some time after the last outgoing packet, and sooner for closed connections.
func TestSilence(t *testing.T) {
	inGate(t, func(g *gate) {
		g.port(layers.IPProtocolTCP, laptop, web, "S")
		g.port(layers.IPProtocolTCP, phone, web, "S")
		g.port(layers.IPProtocolTCP, phone, web, "FA")
		g.port(layers.IPProtocolTCP, phone, web, "A")
		g.port(layers.IPProtocolUDP, laptop, web, "")
		g.port(layers.IPProtocolICMPv4, laptop, web, "")
		for i, c := range []struct {
			after time.Duration
			want  int
		}{
			{0, 4}, {echoTimeout, 4}, {2 * time.Second, 3}, {closedTCPTimeout - echoTimeout, 2}, {time.Minute, 1},
			{tcpTimeout - 6*time.Minute, 1}, {time.Minute, 0},
		} {
			time.Sleep(c.after)
			must(t, g.f.Do(g.Expire))
			if got := g.f.Stats().Entries; got != 2*c.want {
				t.Errorf("step %d: %d entries, want %d", i, got, 2*c.want)
			}
		}
	})
}

// TestFull checks that no port is assigned twice.
func TestFull(t *testing.T) {
	inGate(t, func(g *gate) {
		got, dropped := map[uint16]bool{}, 0
		for i := range 70000 {
			from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), uint16(i>>16+1))
			out := g.pass(build(layers.IPProtocolUDP, from, web, ""))
			if out == nil {
				dropped++
				continue
			}
			if port := out.End(Source).Port; got[port] || port < firstPort {
				t.Fatalf("port %d is given twice, or reserved", port)
			} else {
				got[port] = true
			}
		}
		if len(got) < portCount*9/10 || dropped == 0 {
			t.Errorf("%d ports are in use, and %d packets were dropped", len(got), dropped)
		}
	})
}

// TestSurvives checks that no state would be lost in a failover.
func TestSurvives(t *testing.T) {
	var packets [][]byte
	random := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		proto := []layers.IPProtocol{layers.IPProtocolTCP, layers.IPProtocolUDP,
			layers.IPProtocolICMPv4}[random.IntN(3)]
		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(random.IntN(9))}), 5000)
		packets = append(packets, build(proto, from, web, []string{"S", "A", "FA"}[random.IntN(3)]))
	}
	vnf.Check(t, func() vnf.Handler { return &NAT{Outside: [4]byte{198, 51, 100, 7}} }, packets)
}
