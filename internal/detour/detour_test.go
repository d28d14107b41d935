package detour

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

const testPort = 7400

// node is a network namespace with a Detour, and with listeners that stand in for the rest of the daemon.
type node struct {
	bridge.Host
	*Detour
	tcp    net.Listener
	others chan netip.AddrPort // the senders of datagrams other than probes
	kept   int                 // calls of KeepAddress
}

// pair is two nodes with two cables. The first has jumbo frames, and both nodes have a strict rp_filter.
type pair struct {
	*testing.T
	a, b *node
	now  time.Time
}

const ipv4, ipv6 = "10.%d.0.%d/24", "fd%d::%d/64"

func newPair(t *testing.T, format string) *pair {
	p := &pair{T: t, a: &node{Host: bridge.NewHost(t)}, b: &node{Host: bridge.NewHost(t)}, now: time.Now()}
	for _, name := range []string{"eth0", "eth1"} {
		check.Must(t, netlink.LinkAdd(&netlink.Veth{
			LinkAttrs: bridge.Named(name), PeerName: name, PeerNamespace: netlink.NsFd(p.a.Space),
		}))
	}
	prefix := func(network, i int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf(format, network, i+1)) }
	for i, n := range []*node{p.a, p.b} {
		n.sh(`cd /proc/sys/net; echo 1 >ipv4/conf/all/rp_filter
			for d in eth0 eth1; do echo 1 >ipv4/conf/$d/rp_filter; echo 0 >ipv6/conf/$d/accept_dad
				echo 50 | tee ipv?/neigh/$d/retrans_time_ms; done
			ip link set lo up; ip link set eth0 up mtu 9000; ip link set eth1 up
			ip addr add %s dev eth0 nodad; ip addr add %s dev eth1 nodad`, prefix(77, i), prefix(78, i))
		n.start(prefix(77, i).Addr(), prefix(78, i).Addr())
		n.SetPeers([]Peer{{Name: "peer", First: prefix(77, 1-i).Addr(), Second: prefix(78, 1-i).Addr()}})
	}
	return p
}

func (n *node) start(first, second netip.Addr) {
	var err error
	n.Detour, err = Open(Config{
		First: first, Second: second, Port: testPort, Key: []byte("key"), Interval: 20 * time.Millisecond,
		Log: slog.New(slog.DiscardHandler), KeepAddress: func() { n.kept++ },
	})
	n.Must(err)
	at := netip.AddrPortFrom(first, testPort)
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
	n.Must(err)
	n.tcp, err = net.Listen("tcp", at.String())
	n.Must(err)
	n.others = make(chan netip.AddrPort, 10)
	n.Cleanup(func() {
		udp.Close()
		n.tcp.Close()
		n.Must(n.Close())
		n.wantClean()
	})
	go func() {
		for b := make([]byte, 100); ; {
			size, from, err := udp.ReadFromUDPAddrPort(b)
			if err != nil {
				return
			}
			if reply := n.Answer(b[:size], from); reply != nil {
				udp.WriteToUDPAddrPort(reply, from)
			} else if size < messageLength {
				n.others <- from
			}
		}
	}()
	go func() {
		for conn, err := n.tcp.Accept(); err == nil; conn, err = n.tcp.Accept() {
			go func() { io.Copy(conn, conn); conn.Close() }()
		}
	}()
}

func (n *node) sh(format string, args ...any) string {
	n.Helper()
	n.Enter()
	out, err := exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
	if err != nil {
		n.Fatalf("%s: %v: %s", format, err, out)
	}
	return string(out)
}

// drop makes the node discard the incoming packets that match an nftables expression.
func (n *node) drop(match string) {
	n.sh("nft 'flush ruleset; table inet t { chain c { type filter hook input priority 0; %s drop; }; }'", match)
}

func (n *node) wantClean() {
	n.Helper()
	if left := n.sh("ip rule; ip -6 rule; ip route show table all"); strings.Contains(left, "740007400") {
		n.Errorf("got leftovers:\n%s", left)
	}
}

// until runs rounds until the status of both nodes is as wanted.
func (p *pair) until(what string, ok func(Status) bool) {
	p.Helper()
	check.Until(p, what, func() bool {
		p.now = p.now.Add(500 * time.Millisecond)
		for _, n := range []*node{p.a, p.b} {
			n.Enter()
			n.step(p.now)
		}
		return ok(p.a.Status()["peer"]) && ok(p.b.Status()["peer"])
	})
}

func direct(s Status) bool   { return s.First && !s.Active && s.Obstacle == nil }
func detoured(s Status) bool { return !s.First && s.Active && s.Obstacle == nil }

func (p *pair) dial(network string) net.Conn {
	p.a.Enter()
	conn, err := net.DialTimeout(network, p.b.tcp.Addr().String(), check.Patience)
	check.Must(p, err)
	p.Cleanup(func() { conn.Close() })
	return conn
}

func (p *pair) echo(conn net.Conn) {
	p.Helper()
	conn.SetDeadline(time.Now().Add(check.Patience))
	b := make([]byte, 30_000)
	_, err := conn.Write(b)
	check.Must(p, err)
	_, err = io.ReadFull(conn, b)
	check.Must(p, err)
}

func (p *pair) wantDevice(device, flow string) {
	p.Helper()
	if got := p.a.sh("ip route get %s %s", p.b.cfg.First, flow); !strings.Contains(got, "dev "+device) {
		p.Errorf("%s: got the route %q, want %s", flow, got, device)
	}
}

func TestPublishedStatus(t *testing.T) {
	now, failure := time.Now(), errors.New("no rules")
	old := now.Add(-answerLifetime)
	for name, c := range map[string]struct {
		change func(*Detour, *peer)
		want   Status
	}{
		"healthy": {func(*Detour, *peer) {}, Status{First: true, Second: true, flags: flagReady}},
		"just failed": {
			func(_ *Detour, p *peer) { p.rule.firstMissed, p.rule.wants, p.route.active = failAfter, true, true },
			Status{Second: true, Active: true, flags: flagReady | flagWants | flagDetouring},
		},
		"silent": {
			func(_ *Detour, p *peer) { p.paths[firstPath].answered, p.paths[secondPath].answered = old, old },
			Status{Obstacle: ErrNoAnswer, flags: flagReady},
		},
		"own trial fails": {
			func(_ *Detour, p *peer) { p.trial.passed = false }, Status{First: true, Second: true, Obstacle: ErrNoTCP},
		},
		"peer's trial fails": {
			func(_ *Detour, p *peer) { p.ready = false },
			Status{First: true, Second: true, Obstacle: ErrNoTCP, flags: flagReady},
		},
		"routing fails": {
			func(d *Detour, _ *peer) { d.failure = failure }, Status{First: true, Second: true, Obstacle: failure},
		},
	} {
		p := &peer{ready: true, trial: trial{passed: true}}
		p.paths[firstPath].answered, p.paths[secondPath].answered = now, now
		d := &Detour{peers: map[netip.Addr]*peer{{}: p}}
		c.change(d, p)
		if d.publish(now); d.Status()[""] != c.want {
			t.Errorf("%s: got %+v, want %+v", name, d.Status()[""], c.want)
		}
	}
}

func TestDetourNeedsBothTrials(t *testing.T) {
	now := time.Now()
	for _, own := range []bool{false, true} {
		for _, other := range []bool{false, true} {
			p := &peer{ready: other, trial: trial{passed: own, began: now}}
			for range failAfter {
				p.round.Second = true
				new(Detour).endRound(p, now)
			}
			if p.rule.Active() != (own && other) || !p.missing {
				t.Errorf("trials %v and %v: got %+v", own, other, p)
			}
		}
	}
}

func TestOnlyAddressesChangeTheRouting(t *testing.T) {
	a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	d := &Detour{peers: map[netip.Addr]*peer{}}
	for _, c := range []struct {
		name  string
		peers []Peer
		want  bool
	}{
		{"new", []Peer{{First: a, Second: a}, {First: b, Second: b}}, true},
		{"idle", []Peer{{First: a, Second: a, Idle: true}, {First: b, Second: b}}, false},
		{"another second address", []Peer{{First: a, Second: b}, {First: b, Second: b}}, true},
		{"removed", []Peer{{First: a, Second: b}}, true},
	} {
		d.SetPeers(c.peers)
		if got := d.updatePeers(); got != c.want || len(d.peers) != len(c.peers) || d.peers[a].Peer != c.peers[0] {
			t.Errorf("%s: got changed=%v and %d peers, want %v and %d", c.name, got, len(d.peers), c.want, len(c.peers))
		}
	}
}

func TestWhenRoutingIsRepaired(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.Enter()
	p.a.SetPeers([]Peer{{First: p.b.cfg.First.Next(), Second: p.b.cfg.Second.Next()}}) // Nobody answers there.
	p.a.step(p.now)
	other := p.a.peers[p.b.cfg.First.Next()]
	for _, c := range []struct {
		name  string
		after time.Duration
		round Round
		want  bool
	}{
		{"nothing changes", activeRepairInterval, Round{First: true}, false},
		{"regularly", repairInterval, Round{First: true}, true},
		{"a reply is missing", activeRepairInterval, Round{}, true},
		{"it is still missing", activeRepairInterval, Round{}, false},
		{"a detour starts", activeRepairInterval / 2, Round{First: true, PeerWants: true}, true},
		{"soon after", activeRepairInterval / 2, Round{First: true, PeerWants: true}, false},
		{"during the detour", activeRepairInterval / 2, Round{First: true, PeerWants: true}, true},
		{"the first network misses a reply", activeRepairInterval / 2, Round{Second: true, PeerWants: true}, true},
		{"it fails", activeRepairInterval / 2, Round{Second: true, PeerWants: true}, true},
		{"the second network misses a reply", activeRepairInterval / 2, Round{}, true},
		{"it misses another", activeRepairInterval / 2, Round{}, false},
	} {
		p.now, other.round = p.now.Add(c.after), c.round
		if p.a.step(p.now); p.a.repaired.Equal(p.now) != c.want {
			t.Errorf("%s: got repaired=%v, want %v", c.name, !c.want, c.want)
		}
	}
}

func TestRepairReplacesOnlyWrongRoutes(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.Enter()
	p.a.step(p.now)
	for route, stays := range map[string]bool{
		"10.77.0.2 via 10.78.0.2 src 10.77.0.1":                 true,
		"10.77.0.9 via 10.78.0.2 src 10.77.0.1":                 false,
		"10.77.0.2 via 10.78.0.9 src 10.77.0.1":                 false,
		"10.77.0.2 via 10.78.0.2 src 10.78.0.1":                 false,
		"10.77.0.2 via 10.78.0.2 src 10.77.0.1 dev eth0 onlink": false,
	} {
		p.a.sh("ip route flush table 740007400; ip route add %s mtu 1400 table 740007400", route)
		p.a.repair(p.now)
		if got := p.a.sh("ip route show table 740007400"); strings.Contains(got, "mtu 1400") != stays {
			t.Errorf("%s: got %q, want it to stay: %v", route, got, stays)
		}
	}
}

func TestWhenATrialIsDue(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		passed bool
		age    time.Duration
		want   bool
	}{
		"just failed": {false, trialRetry - 1, false}, "failed": {false, trialRetry, true},
		"just passed": {true, trialInterval - 1, false}, "passed": {true, trialInterval, true},
	} {
		attempt := trial{passed: c.passed, began: now.Add(-c.age)}
		if got := attempt.due(now); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestTrialsShareTheirPort(t *testing.T) {
	p := newPair(t, ipv4)
	p.b.drop("tcp dport 7400")
	p.a.Enter()
	var answered, silent trial
	silent.start(p.a.cfg, secondPath, p.b.cfg.First, p.now)
	answered.start(p.a.cfg, secondPath, p.a.cfg.First, p.now)
	if linger, err := unix.GetsockoptLinger(silent.socket, unix.SOL_SOCKET, unix.SO_LINGER); err != nil || linger.Onoff == 0 {
		t.Errorf("got %+v and %v, want a trial that ends with a reset", linger, err)
	}
	check.Until(t, "one trial ends", func() bool { answered.poll(p.now, trialTimeout); return !answered.running })

	silent.start(p.a.cfg, secondPath, p.b.cfg.First, p.now.Add(trialRetry))
	if silent.poll(p.now.Add(trialTimeout-1), trialTimeout); !silent.running || !answered.passed {
		t.Errorf("got %+v and %+v, want one trial running and one passed", silent, answered)
	}
	if silent.poll(p.now.Add(trialTimeout), trialTimeout); silent.running || silent.passed {
		t.Errorf("got %+v after the timeout, want a failure", silent)
	}
}

func TestSwitchDropsOnlyThePacketsForItsPeer(t *testing.T) {
	p := newPair(t, ipv4)
	first := netip.MustParseAddr("10.99.0.1")
	p.a.sh(`echo 3600000 | tee /proc/sys/net/ipv4/neigh/eth?/retrans_time_ms; ip route add %s via 10.77.0.8
		ip neigh add 10.77.0.7 dev eth0 nud incomplete; ip neigh add 10.77.0.8 dev eth0 nud incomplete
		ip neigh add 10.77.0.6 dev eth0 lladdr 02:00:00:00:00:01`, first)
	p.a.routing.dropQueued(first)
	p.a.routing.dropQueued(netip.MustParseAddr("10.77.0.6"))
	p.a.sh("ip neigh | grep 10.77.0.6; ip neigh | grep 10.77.0.7; ! ip neigh | grep 10.77.0.8")
}

func TestWhenTheSecondNetworkIsProbed(t *testing.T) {
	p := newPair(t, ipv4)
	for name, c := range map[string]struct {
		peer peer
		age  time.Duration
		want bool
	}{
		"not needed":           {peer{}, secondInterval - 1, false},
		"now and then":         {peer{}, secondInterval, true},
		"a reply is missing":   {peer{missing: true}, 1, true},
		"during a detour":      {peer{rule: Rule{wants: true}}, 1, true},
		"after a gap":          {peer{loss: lossCount{gaps: 1}}, 1, true},
		"after a failed trial": {peer{tcp: tcpCheck{failures: 1}}, 1, true},
		"without a route":      {peer{missing: true, route: route{err: ErrRouted}}, 1, false},
	} {
		c.peer.First, c.peer.Second = p.b.cfg.First, p.b.cfg.Second
		c.peer.paths[secondPath].probed = p.now.Add(-c.age)
		p.a.startRound(&c.peer, p.now)
		if got := c.peer.paths; !got[firstPath].probed.Equal(p.now) || got[secondPath].probed.Equal(p.now) != c.want {
			t.Errorf("%s: got %+v, want a probe on the second network: %v", name, got, c.want)
		}
	}
}

func TestRepliesOfARoundAddUp(t *testing.T) {
	for _, path := range []byte{firstPath, secondPath} {
		p := peer{sequence: 1, route: route{link: secondPath}}
		p.replied(message{path, flagReply | flagWants | flagReady, 1}, int(path), time.Time{})
		wasReady := p.ready
		p.replied(message{1 - path, flagReply, 1}, int(1-path), time.Time{})
		if p.round != (Round{First: true, Second: true, PeerWants: true}) || !wasReady || p.ready {
			t.Errorf("got %+v, want both replies, and the readiness of the last", p)
		}
	}
}

func TestRulesOfADetour(t *testing.T) {
	p := newPair(t, ipv4)
	const policy = "ip xfrm policy add dst 10.77.0.%d proto udp sport %d dport %[2]d dir %s"
	const ours = " tmpl proto esp reqid 0x68616d67"
	p.a.sh(policy, 2, 50000, "in"+ours)
	p.a.sh(policy, 2, 50001, "out")
	p.a.sh(policy, 3, 50002, "out"+ours)
	p.a.sh(policy, 2, 65535, "out"+ours)
	p.a.sh("ip link add hv1 type vxlan external dstport 65535; ip link add hv2 type vxlan external dstport 50003")
	r := p.a.routing.find(Peer{First: p.b.cfg.First, Second: p.b.cfg.Second})
	for _, c := range []struct {
		active, down bool
		want         int
	}{{false, true, 4}, {true, false, 12}, {true, true, 11}, {true, true, 11}, {true, false, 12}, {false, false, 4}} {
		r.active, r.down = c.active, c.down
		check.Must(t, p.a.routing.apply([]route{r}))
		rules := p.a.sh("ip -d rule show priority 74")
		if strings.Count(rules, "proto kernel") != c.want || strings.Count(rules, "iif lo") != c.want-4 {
			t.Errorf("%+v: got the rules\n%s", c, rules)
		}
	}
}

func TestClosedDetourFreesItsPorts(t *testing.T) {
	cfg := newPair(t, ipv4).b.cfg
	cfg.Port += 100
	for range 2 {
		d, err := Open(cfg)
		check.Must(t, err)
		running := &peer{}
		d.peers[cfg.First] = running
		running.tcp.start(cfg, firstPath, cfg.First, time.Now())
		running.trial.start(cfg, secondPath, cfg.First, time.Now())
		if check.Must(t, d.Close()); running.trial.running || running.tcp.running || len(d.Status()) > 0 {
			t.Errorf("got %+v and %v, want no trial and no peers", running.trial, d.Status())
		}
	}
}

func TestConnectionsSurvive(t *testing.T) {
	for name, format := range map[string]string{"IPv4": ipv4, "IPv6": ipv6} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, format)
			p.until("the detour is ready", direct)
			tcp, udp := p.dial("tcp"), p.dial("udp")
			p.echo(tcp)

			p.a.kept = 0
			p.b.drop("iifname eth0")
			p.until("loss in one direction starts the detour", detoured)
			p.echo(tcp)
			p.echo(p.dial("tcp"))
			udp.Write([]byte("heartbeat"))
			check.Receive(t, p.b.others, "a heartbeat on the second network")
			if p.a.kept == 0 {
				t.Error("the first address was not kept")
			}

			p.b.drop("iifname eth1")
			if !p.a.Duplicate("peer", []byte("heartbeat")) {
				t.Error("Duplicate does not report the detour")
			}
			check.Receive(t, p.b.others, "a heartbeat on the first network")
			p.until("the second network's failure ends the detour", func(s Status) bool { return !s.Active })
			p.echo(tcp)
		})
	}
}

func TestStartWithoutCarrier(t *testing.T) {
	p := newPair(t, ipv4)
	p.b.sh("ip link set eth0 down")
	p.until("the detour starts", detoured)
	conn := p.dial("tcp")
	p.b.sh("ip link set eth0 up")
	p.until("the traffic returns", direct)
	p.wantDevice("eth0", "ipproto tcp sport 40000 dport 7400")
	p.echo(conn)
}

func TestQueuedSegmentsAreRetransmitted(t *testing.T) {
	p := newPair(t, ipv4)
	p.until("the detour is ready", direct)
	conn := p.dial("tcp")
	p.b.sh("ip link set eth0 arp off")
	p.a.sh("echo 3600000 >/proc/sys/net/ipv4/neigh/eth0/retrans_time_ms; ip neigh flush dev eth0")
	conn.Write([]byte("waits for ARP"))
	p.until("the detour starts", detoured)
	p.echo(conn)
}

func TestOnlyOwnEncryptedTrafficIsDetoured(t *testing.T) {
	p := newPair(t, ipv4)
	const policy = "ip xfrm policy add dst 10.77.0.2 proto udp sport %d dport %[1]d dir out tmpl proto esp reqid %s"
	p.a.sh(policy, 50000, "0x68616d67")
	p.a.sh(policy, 50001, "1")
	p.b.drop("iifname eth0")
	p.until("the detour starts", detoured)
	for flow, device := range map[string]string{
		"udp sport 50000 dport 50000": "eth1", "udp sport 7400 dport 7400": "eth1", "udp sport 50001 dport 50001": "eth0",
		"udp sport 50002 dport 50002": "eth0", "tcp sport 40000 dport 22": "eth0", "icmp": "eth0",
	} {
		p.wantDevice(device, "ipproto "+flow)
	}
}

func TestUnencryptedCopiesAvoidTheDefaultRoute(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.sh(`ip link add hv1 type vxlan external dstport 50001; ip link add hv2 type vxlan external dstport 50002
		ip link add other type vxlan external dstport 50003; ip route add default via 10.78.0.9
		ip xfrm policy add dst 10.77.0.2 proto udp sport 50002 dport 50002 dir out tmpl proto esp reqid 0x68616d67`)
	// A network manager removes the first address and its route, and hamgr holds the address on lo.
	p.a.sh("ip addr add 10.77.0.1/32 dev lo scope host; ip addr del 10.77.0.1/24 dev eth0")
	p.until("the detour starts", detoured)
	p.a.sh("! ip route get 10.77.0.2 ipproto udp sport 50001 dport 50001")
	p.a.sh("test $(ip rule | grep -c 'sport 5000.') = 2")
	p.wantDevice("eth1", "ipproto udp sport 50002 dport 50002")
	p.wantDevice("eth1", "ipproto udp sport 50003 dport 50003")

	p.a.sh("ip addr add 10.77.0.1/24 dev eth0")
	p.until("the first network answers", func(s Status) bool { return s.First })
	p.wantDevice("eth0", "ipproto udp sport 50001 dport 50001")
}

func TestSweepAndRepair(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.sh("ip rule add priority 74 ipproto tcp dport 7400 table 5; ip route add 10.9.0.1 dev eth1 table 5")
	p.b.drop("iifname eth0")
	p.until("the detour starts", detoured)
	p.a.Enter()
	check.Must(t, Sweep(p.a.cfg.First, testPort))
	p.a.wantClean()
	p.a.sh("ip rule del table 5; ip route del 10.9.0.1 table 5") // This fails if Sweep has removed them.

	p.until("the routing is repaired", detoured)
	p.echo(p.dial("tcp"))
	p.a.SetPeers(nil)
	p.a.step(p.now)
	p.a.wantClean()
}

func TestObstacles(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*pair)
		want    error
	}{
		"firewall for TCP":                 {func(p *pair) { p.b.drop("iifname eth1 tcp dport 7400") }, ErrNoTCP},
		"firewall for the first addresses": {func(p *pair) { p.b.drop("iifname eth1 ip saddr 10.77.0.1") }, ErrNoAnswer},
		"router": {func(p *pair) {
			p.a.sh("ip route add 10.78.0.2 via 10.78.0.9")
			p.b.sh("ip route add 10.78.0.1 via 10.78.0.9")
		}, ErrRouted},
		"one interface": {func(p *pair) {
			for _, n := range []*node{p.a, p.b} {
				n.sh("ip addr del %s/24 dev eth1; ip addr add %[1]s/24 dev eth0", n.cfg.Second)
			}
		}, ErrSameInterface},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, ipv4)
			p.until("the detour is ready", direct)
			c.prepare(p)
			p.until("the obstacle is found", func(s Status) bool { return s.First && errors.Is(s.Obstacle, c.want) })
			p.b.sh("ip link set eth0 down")
			p.until("the first network fails without a detour", func(s Status) bool { return !s.First && !s.Active })
		})
	}
}

func TestKernelErrorsAreObstacles(t *testing.T) {
	p := newPair(t, ipv4)
	var log strings.Builder
	p.a.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	for _, c := range []struct{ change, want string }{
		{"ip addr del 10.77.0.1/24 dev eth0", "add a route"},
		{"true", "add a route"},
		{"ip addr del 10.78.0.1/24 dev eth1", "look up the route"},
	} {
		p.a.sh("%s", c.change)
		p.now = p.now.Add(repairInterval)
		p.a.step(p.now)
		if got := fmt.Sprint(p.a.Status()["peer"].Obstacle); !strings.Contains(got, c.want) {
			t.Errorf("%s: got the obstacle %q, want %q", c.change, got, c.want)
		}
	}
	if got := strings.Count(log.String(), "cannot route"); got != 1 {
		t.Errorf("got %d warnings, want 1", got)
	}
}

func TestEarlyStepKeepsTheRound(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.Enter()
	length := p.a.step(p.now)
	if left := p.a.step(p.now.Add(length / 2)); left != length/2 {
		t.Errorf("got %v until the next step, want %v", left, length/2)
	}
}

func TestRunEndsWithItsContext(t *testing.T) {
	n := newPair(t, ipv4).b
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n.cfg.KeepAddress = cancel
	n.Run(ctx)
	if got := n.Status()["peer"].Device; got != "eth1" {
		t.Errorf("got the device %q, want eth1", got)
	}
	if got := (*Detour)(nil).Status(); got != nil {
		t.Errorf("got %v without a Detour, want no peers", got)
	}
}

func TestOpenFails(t *testing.T) {
	cfg := newPair(t, ipv4).b.cfg
	for want, cfg := range map[string]Config{
		"UDP port 7401": cfg,
		"IP versions":   {First: cfg.First, Second: netip.IPv6Loopback()},
		"two ports":     {First: cfg.First, Second: cfg.Second, Port: 65533},
	} {
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}

func TestLengthOfRounds(t *testing.T) {
	p := newPair(t, ipv4)
	for name, c := range map[string]struct {
		peer peer
		want time.Duration
	}{
		"busy":             {peer{rule: Rule{presence: 1}}, 40},
		"absent":           {peer{missing: true}, 120},
		"idle":             {peer{Peer: Peer{Idle: true}, rule: Rule{presence: 1}}, 120},
		"idle, but missed": {peer{Peer: Peer{Idle: true}, rule: Rule{presence: 1}, missing: true}, 40},
	} {
		c.peer.First, c.peer.Second = p.b.cfg.First, p.b.cfg.Second
		if p.a.startRound(&c.peer, p.now); c.peer.ends.Sub(p.now) != c.want*time.Millisecond {
			t.Errorf("%s: got %v, want %d ms", name, c.peer.ends.Sub(p.now), c.want)
		}
	}
}

func TestOnlyNewRepliesCount(t *testing.T) {
	p := peer{sequence: 10, route: route{link: secondPath}}
	for _, c := range []struct {
		name string
		m    message
		want Round
	}{
		{"late", message{firstPath, flagReply, 8}, Round{First: true}},
		{"duplicate", message{firstPath, flagReply, 8}, Round{}},
		{"other path", message{secondPath, flagReply | flagWants, 8}, Round{Second: true, PeerWants: true}},
		{"never sent", message{firstPath, flagReply, 11}, Round{}},
		{"reflected probe", message{firstPath, 0, 10}, Round{}},
	} {
		p.round = Round{}
		if p.replied(c.m, int(c.m.path), time.Time{}); p.round != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, p.round, c.want)
		}
	}
}

func TestAnswer(t *testing.T) {
	d := &Detour{cfg: Config{Port: testPort}}
	d.status.Store(&map[string]Status{
		"peer": {addr: netip.MustParseAddr("10.77.0.2"), flags: flagWants, heartbeats: new(heartbeatCount)},
	})
	probe, reply := message{sequence: 5}, message{firstPath, flagReply | flagWants | flagChecks, 5}.marshal(nil)
	for name, c := range map[string]struct {
		from           string
		datagram, want []byte
	}{
		"probe":      {"10.77.0.2:7401", probe.marshal(nil), reply},
		"stranger":   {"10.77.0.3:7401", probe.marshal(nil), nil},
		"wrong port": {"10.77.0.2:7402", probe.marshal(nil), nil},
		"wrong key":  {"10.77.0.2:7401", probe.marshal([]byte("other")), nil},
		"reply":      {"10.77.0.2:7401", reply, nil},
		"no route":   {"10.77.0.2:7402", message{path: secondPath}.marshal(nil), nil},
	} {
		if got := d.Answer(c.datagram, netip.MustParseAddrPort(c.from)); !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %x, want %x", name, got, c.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(message{secondPath, flagReply, 1}.marshal(nil))
	f.Add(message{path: 2}.marshal(nil))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := parse(b, nil); ok && (m.path > secondPath || !bytes.Equal(m.marshal(nil), b)) {
			t.Errorf("got %+v from %x, want it to be rejected", m, b)
		}
	})
}
