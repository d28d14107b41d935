package detector

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// unstarted returns a detector whose sockets nobody reads.
func unstarted(t *testing.T, c Config) *Detector {
	t.Helper()
	d, err := New(c)
	check.Must(t, err)
	t.Cleanup(d.closeAll)
	return d
}

func sendFrom(t *testing.T, from string, to *net.UDPConn, count int) {
	t.Helper()
	conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, to.LocalAddr().(*net.UDPAddr))
	check.Must(t, err)
	defer conn.Close()
	for range count {
		_, err := conn.Write([]byte("?"))
		check.Must(t, err)
	}
}

// takeWaiting removes a datagram from a socket, and returns it, or nil if there is none.
func takeWaiting(conn *net.UDPConn) (b []byte) {
	_ = sockets.ControlConn(conn, func(fd int) error {
		buf := make([]byte, maxPacket)
		if n, err := unix.Read(fd, buf); err == nil {
			b = buf[:n]
		}
		return nil
	})
	return b
}

// wantSources checks which socket of a path gets the datagrams from each address.
func wantSources(t *testing.T, peers *net.UDPConn, f *sourceFilter, isPeer map[string]bool) {
	t.Helper()
	for from, want := range isPeer {
		sendFrom(t, from, peers, 1)
		var got bool
		check.Until(t, "the datagram arrives", func() bool {
			got = takeWaiting(peers) != nil
			return got || takeWaiting(f.strangers) != nil
		})
		if got != want {
			t.Errorf("%s counts as a peer: got %t, want %t", from, got, want)
		}
	}
}

// The reader is late here, as it is whenever datagrams arrive faster than it checks them.
func TestStrangersDatagramsDoNotDisplaceHeartbeats(t *testing.T) {
	a := unstarted(t, Config{Self: "a", Listen: "127.0.0.1:0"})
	b := unstarted(t, Config{Self: "b", Listen: "127.0.0.1:0"})
	peers := map[string]Peer{"a": {Addr: a.listen.LocalAddr().String()}, "b": {Addr: b.listen.LocalAddr().String()}}
	a.SetPeers(peers)
	b.SetPeers(peers)

	sendFrom(t, "127.0.0.9", b.listen, 20_000)
	a.tick()
	var first []byte
	check.Until(t, "a datagram arrives", func() bool { first = takeWaiting(b.listen); return first != nil })
	if p, ok := b.heard(first); !ok || p.Sender != "a" {
		t.Errorf("got %q first, want the heartbeat", first)
	}
}

func TestFilterFollowsThePeers(t *testing.T) {
	d := unstarted(t, Config{Self: "a", Listen: "127.0.0.1:0", Second: "127.0.1.1:0"})
	wantSources(t, d.listen, d.firstSources, map[string]bool{"127.0.0.2": false, "127.0.0.3": false, "127.0.0.4": false})

	d.SetPeers(map[string]Peer{"b": {Addr: "127.0.0.2:9", Second: "127.0.1.2:9"}, "c": {Addr: "127.0.0.3:9"}})
	wantSources(t, d.listen, d.firstSources, map[string]bool{"127.0.0.2": true, "127.0.0.3": true, "127.0.0.4": false})
	wantSources(t, d.second, d.secondSources, map[string]bool{"127.0.1.2": true, "127.0.1.3": false})

	d.SetPeers(map[string]Peer{"b": {Addr: "127.0.0.4:9", Second: "127.0.1.3:9"}})
	wantSources(t, d.listen, d.firstSources, map[string]bool{"127.0.0.2": false, "127.0.0.3": false, "127.0.0.4": true})
	wantSources(t, d.second, d.secondSources, map[string]bool{"127.0.1.2": false, "127.0.1.3": true})
}

func manyPeers(count int, format string) map[string]Peer {
	peers := map[string]Peer{}
	for i := range count {
		addr := netip.MustParseAddr(fmt.Sprintf(format, 1+i/250, 1+i%250))
		peers[fmt.Sprint("h", i)] = Peer{Addr: netip.AddrPortFrom(addr, 9).String()}
	}
	return peers
}

func TestFilterForManyPeersOverIPv6(t *testing.T) {
	host := bridge.NewHost(t)
	host.Up("lo")
	isPeer := map[string]bool{"fd00::1:1": true, "fd00::2:250": true, "fd00::3:1": false, "fd01::1:1": false, "fd00:0:1::1:1": false}
	for text := range isPeer {
		addr, err := netlink.ParseAddr(text + "/128")
		check.Must(t, err)
		addr.Flags = unix.IFA_F_NODAD
		check.Must(t, netlink.AddrAdd(host.Link("lo"), addr))
	}
	d := unstarted(t, Config{Self: "a", Listen: "[::1]:0", Peers: manyPeers(500, "fd00::%d:%d")})
	wantSources(t, d.listen, d.firstSources, isPeer)
}

// b's heartbeats come from another address than a has for it, as they do behind a NAT.
func TestPeerAtAnUnexpectedAddressIsHeardAndAdmitted(t *testing.T) {
	a := start(t, "a", "127.0.0.1:0")
	a.SetPeers(map[string]Peer{"b": {Addr: "127.0.0.5:9", Second: "127.0.0.5:9"}})
	for _, name := range []string{"b", "c"} {
		start(t, name, "127.0.0.2:0").SetPeers(map[string]Peer{"a": {Addr: a.addr, Second: a.second.LocalAddr().String()}})
	}
	admits := func(f *sourceFilter, addr string) bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		return slices.Contains(f.installed, f.key(netip.MustParseAddr(addr)))
	}
	check.Until(t, "b is admitted on both paths", func() bool {
		return a.Status()["b"].Started != 0 && admits(a.firstSources, "127.0.0.2") && admits(a.secondSources, "127.0.0.1")
	})

	a.stop()
	a.firstSources.observe("c", netip.MustParseAddr("127.0.0.2"))
	for _, peers := range []map[string]string{{"b": "127.0.0.6:9"}, {}} {
		if a.firstSources.setPeers(peers); len(a.firstSources.observed) > 0 {
			t.Errorf("got the addresses %v for the peers %v, want none", a.firstSources.observed, peers)
		}
		a.firstSources.observe("b", netip.MustParseAddr("127.0.0.2"))
	}
}

func TestHeartbeatsArriveWithoutAFilter(t *testing.T) {
	calls := 0
	for name, c := range map[string]Config{
		"the filter is too large": {Peers: manyPeers(2100, "127.1.%d.%d")},
		"there is no second socket": {Peers: map[string]Peer{}, Control: func(string, string, syscall.RawConn) error {
			if calls++; calls > 1 {
				return unix.EMFILE
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c.Self, c.Listen, c.Cluster, c.Interval, c.Timeout = "a", "127.0.0.1:0", "test", time.Hour, 2*time.Hour
			c.Peers["b"] = Peer{Addr: "127.0.0.1:9"}
			a := unstarted(t, c)
			a.mu.Lock()
			relink(a.links, nil) // It only listens.
			a.mu.Unlock()
			go a.Run(t.Context())
			start(t, "b", "127.0.0.1:0").SetPeers(map[string]Peer{"a": {Addr: a.listen.LocalAddr().String()}})
			check.Until(t, "b is heard", func() bool { return a.Status()["b"].Started != 0 })
		})
	}
}

// ESP shares the port, and may come from a host that is not a peer.
func TestAllSocketsArePrepared(t *testing.T) {
	prepared := 0
	d := unstarted(t, Config{Self: "a", Listen: "127.0.0.1:0", Second: "192.0.2.1:0", Detour: fakeDetour(""),
		Control: func(string, string, syscall.RawConn) error { prepared++; return nil }})
	if prepared != 4 || d.secondSources.strangers == nil {
		t.Errorf("got %d prepared sockets, want two for each path", prepared)
	}

	for _, conn := range []*net.UDPConn{d.listen, d.firstSources.strangers} {
		if got := socketOption(t, conn, unix.SO_PRIORITY); got != qos.Heartbeat.Priority {
			t.Errorf("got priority %d for replies to probes, want %d", got, qos.Heartbeat.Priority)
		}
	}
}

func socketOption(t *testing.T, conn *net.UDPConn, name int) (value int) {
	t.Helper()
	check.Must(t, sockets.ControlConn(conn, func(fd int) (err error) {
		value, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, name)
		return err
	}))
	return value
}

func TestReceiveBufferIsAsLargeAsPermitted(t *testing.T) {
	check.NeedRoot(t)
	text, err := os.ReadFile("/proc/sys/net/core/rmem_max")
	check.Must(t, err)
	most, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check.Must(t, err)

	for privileged, want := range map[bool]int{true: receiveBuffer, false: min(most, receiveBuffer)} {
		var d *Detector
		limited := false // by rmem_max, which is too large to show that on some machines
		check.Must(t, inject.Calls([]int32{unix.SYS_SETSOCKOPT}, func(n inject.Notification) unix.Errno {
			limited = limited || n.SetsOption(unix.SO_RCVBUF)
			if n.SetsOption(unix.SO_RCVBUFFORCE) && !privileged {
				return unix.EPERM
			}
			return 0
		}, func() { d, err = New(Config{Self: "a", Listen: "127.0.0.1:0"}) }))
		check.Must(t, err)
		t.Cleanup(d.closeAll)

		got := socketOption(t, d.listen, unix.SO_RCVBUF) / 2 // The kernel doubles the size.
		if got != want || limited == privileged {
			t.Errorf("privileged: %t; got %d bytes, limited: %t, want %d", privileged, got, limited, want)
		}
	}
}

func TestFilterIsReplacedOnlyWhenItsAddressesChange(t *testing.T) {
	peers, err := new(Config).listen("127.0.0.1:0")
	check.Must(t, err)
	defer peers.Close()
	f := new(Config).newSourceFilter(peers)
	defer f.strangers.Close()
	set := func(addrs map[string]string) func() { return func() { f.setPeers(addrs) } }
	observe := func(peer string) func() { return func() { f.observe(peer, netip.MustParseAddr("0.0.0.1")) } }

	two := map[string]string{"b": "0.0.0.2:9", "c": "0.0.0.3:9"}
	for _, c := range []struct {
		what     string
		do       func()
		want     []uint32
		replaces bool
	}{
		{"no peers yet", set(nil), nil, true},
		{"two peers join", set(two), []uint32{2, 3}, true},
		{"they swap addresses", set(map[string]string{"b": two["c"], "c": two["b"]}), []uint32{2, 3}, false},
		{"they swap back", set(two), []uint32{2, 3}, false},
		{"a stranger is heard", observe("d"), []uint32{2, 3}, false},
		{"b is heard elsewhere", observe("b"), []uint32{1, 2, 3}, true},
		{"b stays", set(map[string]string{"b": two["b"], "c": ""}), []uint32{1, 2}, true},
		{"b moves", set(map[string]string{"b": "0.0.0.4:9", "c": ""}), []uint32{4}, true},
		{"c has no address, but is heard", observe("c"), []uint32{1, 4}, true},
		{"c leaves", set(map[string]string{"b": "0.0.0.4:9"}), []uint32{4}, true},
		{"c returns", set(map[string]string{"b": "0.0.0.4:9", "c": ""}), []uint32{4}, false},
	} {
		replaced := false
		check.Must(t, inject.Calls([]int32{unix.SYS_SETSOCKOPT}, func(n inject.Notification) unix.Errno {
			replaced = replaced || n.SetsOption(unix.SO_ATTACH_REUSEPORT_CBPF)
			return 0
		}, c.do))
		if !slices.Equal(f.installed, c.want) || replaced != c.replaces {
			t.Errorf("%s: got the keys %v, replaced: %t, want %v and %t", c.what, f.installed, replaced, c.want, c.replaces)
		}
	}
}
