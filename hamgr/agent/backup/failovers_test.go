package backup

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/net/bpf"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/bridge"
)

// restorable is a guest that runs at once, and has its packets a moment later.
type restorable struct {
	guest
	s *standby
}

func (g restorable) listen(_ context.Context, _ core.Protection, running <-chan struct{}) chan struct{} {
	done := make(chan struct{})
	go func() {
		<-running
		g.s.delivered = time.Now()
		close(done)
	}()
	return done
}

func (g restorable) run(core.Protection) (string, error) {
	g.s.loaded = time.Now()
	return "restored epoch 7", nil
}

func (restorable) settle(core.Protection, time.Time) {}

type host struct{ Owner }

func (host) Restored(core.Protection, *bufferqdisc.Gate, core.Command) {}

// decided are managers who have given a guest to h2.
type decided struct{ managers }

func (*decided) State() core.State {
	return core.State{Events: []core.Event{{Kind: core.FailOver, Domain: "web1", Generation: 2, Node: "h1", Target: "h2", Time: time.Now(), Cause: "no heartbeat from h1 for 141ms; suspected by 2 of 3 managers"}}}
}

// TestRestoreIsTold: who asks what took how long hears of each moment in its order.
func TestRestoreIsTold(t *testing.T) {
	n := node.New(node.Config{Name: "h2", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, &decided{})
	b := New(n, host{})
	conn, _ := net.Pipe()
	s := newStandby(t.Context(), b, conn, nil, wire.Hello{Domain: "web1", Generation: 1})
	s.guest = restorable{s: s}
	s.restore(core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h2", Phase: core.Recovering, Generation: 2}})
	b.work.Wait()
	list, err := b.Failovers("web1")
	if err != nil || len(list) != 1 || list[0].From != "h1" || list[0].To != "h2" || list[0].Result != "restored epoch 7" {
		t.Fatalf("%+v, %v", list, err)
	}
	want := []string{apiv1.LastHeartbeat, apiv1.Decided, apiv1.Received, apiv1.Loaded, apiv1.Running, apiv1.Delivered}
	for i, m := range list[0].Moments {
		if len(list[0].Moments) != len(want) || m.What != want[i] {
			t.Fatalf("%+v, want %q", list[0].Moments, want)
		}
	}
}

// TestFailoverHistory checks that the newest records survive a restart, and that a damaged file is replaced.
func TestFailoverHistory(t *testing.T) {
	dir := t.TempDir()
	of := func(domain string) []apiv1.Failover {
		t.Helper()
		list, err := (&Backups{history: &failoverHistory{path: filepath.Join(dir, "failovers.json")}}).Failovers(domain)
		must(t, err)
		return list
	}
	if list := of("web1"); len(list) != 0 {
		t.Errorf("%+v", list)
	}
	s := &failoverHistory{path: filepath.Join(dir, "failovers.json")}
	for n := range uint64(failoversKept + 1) {
		domain := "web1"
		if n%2 == 0 {
			domain = "db1"
		}
		must(t, s.add(apiv1.Failover{Domain: domain, Generation: n}))
	}
	if list := of("db1"); len(list) != failoversKept/2 || list[0].Generation != 2 {
		t.Errorf("%d are kept: %+v", len(list), list[0])
	}
	must(t, os.WriteFile(s.path, []byte("[{"), 0o600))
	must(t, s.add(apiv1.Failover{Domain: "web1", Generation: 9}))
	if list := of("web1"); len(list) != 1 || list[0].Generation != 9 {
		t.Errorf("%+v", list)
	}
}

// TestIsReply: only what acknowledges something answers somebody.
func TestIsReply(t *testing.T) {
	vm, err := bpf.NewVM(isReply)
	must(t, err)
	eth := func(protocol layers.EthernetType) *layers.Ethernet {
		return &layers.Ethernet{SrcMAC: make(net.HardwareAddr, 6), DstMAC: make(net.HardwareAddr, 6), EthernetType: protocol}
	}
	ip4 := &layers.IPv4{Version: 4, TTL: 9, Protocol: layers.IPProtocolTCP, SrcIP: net.IPv4(10, 0, 0, 1), DstIP: net.IPv4(10, 0, 0, 2)}
	options, udp4 := *ip4, *ip4
	options.Options = []layers.IPv4Option{{OptionType: 7, OptionLength: 7, OptionData: make([]byte, 5)}, {}}
	udp4.Protocol = layers.IPProtocolUDP
	ip6 := &layers.IPv6{Version: 6, NextHeader: layers.IPProtocolTCP, SrcIP: net.IPv6loopback, DstIP: net.IPv6loopback}
	for name, c := range map[string]struct {
		frame []gopacket.SerializableLayer
		want  bool
	}{
		"an answer":              {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), ip4, &layers.TCP{ACK: true, PSH: true}}, true},
		"with options":           {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), &options, &layers.TCP{ACK: true}}, true},
		"a new connection":       {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), ip4, &layers.TCP{SYN: true}}, false},
		"one, with options":      {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), &options, &layers.TCP{SYN: true}}, false},
		"IPv6":                   {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv6), ip6, &layers.TCP{ACK: true}}, true},
		"IPv6, a new connection": {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv6), ip6, &layers.TCP{SYN: true}}, false},
		"UDP":                    {[]gopacket.SerializableLayer{eth(layers.EthernetTypeIPv4), &udp4, gopacket.Payload("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")}, false},
		"ARP":                    {[]gopacket.SerializableLayer{eth(layers.EthernetTypeARP), gopacket.Payload("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")}, false},
	} {
		b := gopacket.NewSerializeBuffer()
		if err := gopacket.SerializeLayers(b, gopacket.SerializeOptions{FixLengths: true}, c.frame...); err != nil {
			t.Fatal(name, err)
		}
		if n, err := vm.Run(b.Bytes()); err != nil || n > 0 != c.want {
			t.Errorf("%s: %d, %v", name, n, err)
		}
	}
}

// TestFirstReply: a network of its own has no other traffic.
func TestFirstReply(t *testing.T) {
	host := bridge.NewHost(t)
	host.Up("lo")
	replies, err := watchReplies([]virt.NIC{{Tap: "lo"}, {Tap: "gone"}})
	if err == nil || len(replies) != 1 {
		t.Fatalf("%d cards, %v", len(replies), err)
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
	if at := replies.first(t.Context()); at.Before(before) {
		t.Errorf("the first reply was at %v, and nothing was answered before %v", at, before)
	}
	silent, _ := watchReplies([]virt.NIC{{Tap: "lo"}})
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if at := silent.first(ctx); !at.IsZero() {
		t.Errorf("nobody replied at %v", at)
	}
}
