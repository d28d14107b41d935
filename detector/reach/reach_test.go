package reach

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

var key = []byte("the nodes' secret")

// TestAsk checks that probes pass up to the smallest MTU on the path. The sender's MTU is 9000.
func TestAsk(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		for _, c := range []struct {
			there  int // MTU of the other host
			closed bool
			want   int
		}{{9000, false, 9000}, {1500, false, 1500}, {1450, false, 1450}, {9000, true, 0}} {
			t.Run(fmt.Sprint("v6=", v6, " mtu=", c.there, " closed=", c.closed), func(t *testing.T) {
				from, to := network(t, v6, c.there, c.closed)
				r, err := Ask(t.Context(), from, to, key)
				if err != nil || r != (Result{"m", 9000, c.want}) {
					t.Errorf("got %+v, %v, want a largest probe of %d", r, err, c.want)
				}
			})
		}
	}
}

// TestRouter covers a router that reports oversized packets, to which TCP adapts.
func TestRouter(t *testing.T) {
	there, router, here := bridge.NewHost(t), bridge.NewHost(t), bridge.NewHost(t)
	cable(t, here, router, "a", 9000, 9000)
	cable(t, router, there, "b", 1500, 1500)
	from := address(t, here, "a", "10.0.1.1/24")
	address(t, router, "a", "10.0.1.2/24")
	address(t, router, "b", "10.0.2.2/24")
	to := netip.AddrPortFrom(address(t, there, "b", "10.0.2.1/24"), 7400)
	router.Enter()
	check.Must(t, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
	for host, gateway := range map[bridge.Host]string{there: "10.0.2.2", here: "10.0.1.2"} {
		host.Enter()
		check.Must(t, netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(gateway)}))
	}
	answering(t, there, to, false)
	here.Enter()
	if r, err := Ask(t.Context(), from, to, key); err != nil || r != (Result{"a", 1500, 1500}) {
		t.Errorf("got %+v, %v, want an MTU of 1500", r, err)
	}
}

// network connects two hosts. The second one answers probes, unless its port is closed. The test runs in the first one.
func network(t *testing.T, v6 bool, mtu int, closed bool) (from netip.Addr, to netip.AddrPort) {
	there, here := bridge.NewHost(t), bridge.NewHost(t)
	cable(t, here, there, "m", 9000, mtu)
	if v6 {
		from, to = address(t, here, "m", "fd00::1/64"), netip.AddrPortFrom(address(t, there, "m", "fd00::2/64"), 7400)
	} else {
		from, to = address(t, here, "m", "10.0.0.1/24"), netip.AddrPortFrom(address(t, there, "m", "10.0.0.2/24"), 7400)
	}
	answering(t, there, to, closed)
	here.Enter()
	return from, to
}

// cable connects two hosts with devices that have the given name and MTUs.
func cable(t *testing.T, a, b bridge.Host, name string, mtuA, mtuB int) {
	t.Helper()
	a.Enter()
	check.Must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named(name), PeerName: name,
		PeerNamespace: netlink.NsFd(b.Space)}))
	for host, mtu := range map[bridge.Host]int{a: mtuA, b: mtuB} {
		host.Enter()
		check.Must(t, netlink.LinkSetMTU(bridge.ByName(t, name), mtu))
		check.Must(t, netlink.LinkSetUp(bridge.ByName(t, name)))
	}
}

func address(t *testing.T, host bridge.Host, device, addr string) netip.Addr {
	t.Helper()
	host.Enter()
	a, err := netlink.ParseAddr(addr)
	check.Must(t, err)
	if a.IP.To4() == nil {
		a.Flags = unix.IFA_F_NODAD
		check.Must(t, os.WriteFile("/proc/sys/net/ipv6/conf/"+device+"/disable_ipv6", []byte("0"), 0))
	}
	check.Must(t, netlink.AddrAdd(bridge.ByName(t, device), a))
	return netip.MustParsePrefix(addr).Addr()
}

// answering makes a host answer probes until the test ends, unless its port is closed.
func answering(t *testing.T, host bridge.Host, at netip.AddrPort, closed bool) {
	t.Helper()
	host.Enter()
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
	check.Must(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		b := make([]byte, 1232) // the size of the detector's buffer
		for {
			n, who, err := conn.ReadFromUDPAddrPort(b)
			if err != nil {
				return
			}
			if a := Answer(b[:n], key); a != nil && !closed {
				_, _ = conn.WriteToUDPAddrPort(a, who)
			}
		}
	}()
	t.Cleanup(func() { conn.Close(); check.Receive(t, done, "it has stopped answering") })
}

// FuzzAnswer checks that only authenticated probes are answered, and that no answer is longer than its probe.
func FuzzAnswer(f *testing.F) {
	dontFragment := appendMAC(append([]byte(probeMagic), make([]byte, macOffset-len(probeMagic))...), key)
	f.Add(dontFragment)
	f.Add(append(bytes.Clone(dontFragment), make([]byte, 1000)...))
	f.Add(Answer(dontFragment, key))
	f.Add(dontFragment[:messageLength-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		a := Answer(b, key)
		if len(a) > len(b) || Answer(a, key) != nil {
			t.Errorf("got %d bytes for a probe of %d, want no more, and no answer to the answer", len(a), len(b))
		}
		if len(b) >= messageLength &&
			(a != nil) != (string(b[:len(probeMagic)]) == probeMagic &&
				bytes.Equal(b[:messageLength], appendMAC(bytes.Clone(b[:macOffset]), key))) {
			t.Errorf("%x has the answer %x", b, a)
		}
		if Answer(b, []byte("another")) != nil && a != nil {
			t.Error("an answer without the key")
		}
	})
}

// lossyPath answers the probes for which passes returns true.
type lossyPath struct {
	net.Conn
	passes   func(size int) bool
	replies  [][]byte
	deadline time.Time
}

func (p *lossyPath) SetReadDeadline(t time.Time) error { p.deadline = t; return nil }

func (p *lossyPath) Write(b []byte) (int, error) {
	if p.passes(header4 + len(b)) {
		p.replies = append(p.replies, Answer(b, key))
	}
	return len(b), nil
}

func (p *lossyPath) Read(b []byte) (int, error) {
	if len(p.replies) == 0 {
		time.Sleep(time.Until(p.deadline))
		return 0, os.ErrDeadlineExceeded
	}
	n := copy(b, p.replies[0])
	p.replies = p.replies[1:]
	return n, nil
}

func TestLossIsNotAnMTU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		for _, mtu := range []int{100, 1450, 1500, 9000} {
			for loss := 0; loss <= 100; loss++ {
				path := &lossyPath{passes: func(size int) bool { return size <= mtu && random.IntN(100) >= loss }}
				p := prober{conn: path, key: key, header: header4, most: 9000}
				got, err := p.confirm(header4 + messageLength)
				if err == nil && got != mtu {
					t.Errorf("MTU %d with %d%% loss: got an MTU of %d", mtu, loss, got)
				}
				if err != nil && loss <= 10 && mtu > 100 {
					t.Errorf("MTU %d with %d%% loss: %v", mtu, loss, err)
				}
			}
		}
	})
}
