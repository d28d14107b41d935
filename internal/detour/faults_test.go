package detour

import (
	"errors"
	"math"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func eachFamily(t *testing.T, name string, test func(p *pair, ip string)) {
	for ip, format := range map[string]string{"ip -4": ipv4, "ip -6": ipv6} {
		t.Run(name+"/"+ip, func(t *testing.T) {
			p := newPair(t, format)
			p.until("the detour is ready", func(s Status) bool { return direct(s) && p.other().size.proven > 8900 })
			test(p, ip)
		})
	}
}

// other returns what a knows about b.
func (p *pair) other() *peer { return p.a.peers[p.b.cfg.First] }

func (p *pair) untilDefect(want Defect) {
	p.Helper()
	p.until("a detour starts for the defect "+string(want), func(s Status) bool {
		own := p.a.Status()["peer"]
		return s.Active && s.PeerDetouring && own.Defect == want && !own.First
	})
}

// returned skips the wait for a stable network, which grows if a busy machine has delayed earlier replies.
func (p *pair) returned(s Status) bool {
	p.other().rule.stableFor, p.b.peers[p.a.cfg.First].rule.stableFor = 0, 0
	return direct(s)
}

func TestDefectsStartADetour(t *testing.T) {
	filter := func(rule string) string {
		return "nft 'table inet t { chain c { type filter hook input priority 0; iifname eth0 " + rule + "; }; }'"
	}
	for name, c := range map[string]struct {
		script string
		want   Defect
	}{
		"TCP is dropped":         {filter("meta l4proto tcp drop"), NoTCP},
		"new connections only":   {filter("tcp flags == syn drop"), NoTCP},
		"UDP is dropped":         {filter("meta l4proto udp drop"), ""},
		"no jumbo frames":        {filter("meta length > 1500 drop"), NoLarge},
		"no room for a VLAN tag": {filter("meta length > 8996 drop"), NoLarge},
		"peer lowers its MTU":    {"ip link set eth0 mtu 1500", NoLarge},
		// These bits are the end of a probe's sequence number.
		"one in 16 is lost": {filter("udp dport 7400 @th,204,4 0 drop"), Lossy},
	} {
		eachFamily(t, name, func(p *pair, _ string) {
			conn := p.dial("tcp")
			p.echo(conn)
			p.b.sh("%s", c.script)
			p.untilDefect(c.want)
			p.echo(conn)

			// The detour must not hide the defect.
			later := p.now.Add(2 * StableFor)
			p.until("time passes", func(Status) bool { return p.now.After(later) })
			p.untilDefect(c.want)
			if c.want != "" {
				p.wantDevice("eth0", "ipproto tcp sport 7401 dport 7400")
				p.wantDevice("eth0", "ipproto tcp sport 7400 dport 7401")
			}

			p.b.sh("nft flush ruleset; ip link set eth0 mtu 9000")
			p.until("the traffic returns", p.returned)
			p.echo(conn)
		})
	}
}

func TestEqualMTUsEndTheDetour(t *testing.T) {
	eachFamily(t, "1500", func(p *pair, _ string) {
		p.b.sh("ip link set eth0 mtu 1500")
		p.untilDefect(NoLarge)
		p.a.sh("ip link set eth0 mtu 1500")
		p.until("the traffic returns", p.returned)
	})
}

func TestSizeThatNeverPassedIsLeftToTheTrials(t *testing.T) {
	p := newPair(t, ipv4)
	p.b.drop("iifname eth0 meta length > 1500")
	p.untilDefect(NoLarge)
	if got := p.other().size; got.misses > 0 && got.proven == 0 {
		t.Errorf("got %+v, want no misses", got)
	}
}

func TestSecondNetworkWithoutLargePacketsIsBetterThanNone(t *testing.T) {
	p := newPair(t, ipv4)
	for _, n := range []*node{p.a, p.b} {
		n.drop("iifname eth1 meta length > 1400")
	}
	p.b.sh("ip link set eth0 down")
	p.until("a detour starts despite the obstacle", func(s Status) bool {
		return s.Active && errors.Is(s.Obstacle, ErrNoTCP)
	})
}

func TestReturnFromASecondNetworkWithoutLargePackets(t *testing.T) {
	for name, c := range map[string]struct {
		second trial
		gaps   int
		stays  bool
	}{
		"large packets pass":     {trial{passed: true}, 0, true},
		"large packets are lost": {trial{smallOnly: true}, 0, false},
		"both have a defect":     {trial{smallOnly: true}, lossyAfter, true},
	} {
		p, now := &peer{ready: true, trial: c.second, loss: lossCount{gaps: c.gaps}}, time.Now()
		rounds := func(first bool) {
			for range 2 * failAfter {
				now = now.Add(40 * time.Millisecond)
				p.round, p.trial.began = Round{First: first, Second: true}, now
				new(Detour).endRound(p, now)
			}
		}
		rounds(true)
		if rounds(false); !p.rule.Active() {
			t.Fatalf("%s: got no detour while the first network is down", name)
		}
		if rounds(true); p.rule.Active() != c.stays {
			t.Errorf("%s: got active=%v just after the repair, want %v", name, p.rule.Active(), c.stays)
		}
	}
}

func TestReturnIfLargePacketsAreLostInOneDirection(t *testing.T) {
	p := newPair(t, ipv4)
	p.until("the detour is ready", direct)
	p.b.drop("iifname eth0")
	p.until("the detour starts", detoured)
	for _, o := range []*peer{p.other(), p.b.peers[p.a.cfg.First]} {
		o.rule.wants, o.rule.real, o.rule.stableFor = true, true, math.MaxInt64
	}
	p.b.drop("iifname eth1 meta length > 1400") // This replaces the first rule.
	p.until("the traffic returns", func(s Status) bool { return !s.Active })
	p.until("both nodes report the obstacle", func(s Status) bool { return errors.Is(s.Obstacle, ErrNoTCP) })
}

func TestHeartbeatsAloneAreLost(t *testing.T) {
	p := newPair(t, ipv4)
	p.until("the detour is ready", direct)
	beat := func(from netip.Addr) { p.a.Answer([]byte(heartbeatMagic), netip.AddrPortFrom(from, 40000)) }
	for range missingAfter {
		beat(p.b.cfg.Second)
	}
	p.untilDefect(NoHeartbeats)
	beat(p.b.cfg.First)
	p.until("the traffic returns", p.returned)
}

func TestHeartbeatResetsTheCounts(t *testing.T) {
	var d Detour
	s := Status{addr: netip.MustParseAddr("10.77.0.2"), heartbeats: new(heartbeatCount)}
	d.status.Store(&map[string]Status{"peer": s})
	s.heartbeats.probes.Store(1)
	s.heartbeats.second.Store(1)
	if d.countHeartbeat(s.addr); s.heartbeats.probes.Load()+s.heartbeats.second.Load() != 0 {
		t.Error("got the old counts after a heartbeat")
	}
}

func TestRoutingChangesLeaveTheDetourUsable(t *testing.T) {
	const viaFirst = "$ip route add default dev eth0 table 100; "
	for name, script := range map[string]string{
		"source routing": viaFirst + "$ip rule add from $own table 100",
		"wg-quick":       viaFirst + "$ip rule add not fwmark 5 table 100; $ip rule add table main suppress_prefixlength 0",
		"rule for TCP":   viaFirst + "$ip rule add ipproto tcp table 100",
		"priority 1":     "$ip rule add priority 1 table main",
		"prohibited":     "$ip rule add to $peer prohibit",
		"black hole":     "$ip route add blackhole $peer",
		"flushed table":  "$ip route flush table 740007400",
		"deleted rules":  "while $ip rule del table 740007400; do :; done",
		"full tunnel":    noReversePathFilter + viaFirst + "$ip rule add table 100",
		"no main table":  noReversePathFilter + "$ip rule del table main",
	} {
		eachFamily(t, name, func(p *pair, ip string) {
			conn := p.dial("tcp")
			p.a.sh("ip='%s' own=%s peer=%s; %s", ip, p.a.cfg.First, p.b.cfg.First, script)
			p.b.drop("iifname eth0")
			p.until("the detour starts", detoured)
			p.echo(conn)
		})
	}
}

const noReversePathFilter = "echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter; "

func TestRulesStayJustAhead(t *testing.T) {
	p := newPair(t, ipv4)
	p.until("the detour is ready", direct)
	for _, c := range []struct{ script, want string }{
		{"ip rule add priority 5 table 740007500", "74"}, // This belongs to a hamgr with another port.
		{"ip rule del priority 5; ip rule add table 100", "72"},
		{"ip rule add priority 1 table 101", "0"},
		{"true", "0"},
		{"ip rule del table 100; ip rule del table 101", "74"},
	} {
		p.a.sh("%s", c.script)
		p.a.repair(p.now)
		if got := p.a.sh("ip rule show table 740007400 | cut -d: -f1"); got != strings.Repeat(c.want+"\n", 4) {
			t.Errorf("%s: got the priorities %q, want %s", c.script, got, c.want)
		}
	}
}

func TestProbesOnTheFirstNetworkDoNotProveTheSecond(t *testing.T) {
	eachFamily(t, "priority 0", func(p *pair, ip string) {
		p.b.sh(noReversePathFilter)
		p.a.sh(noReversePathFilter+"%s rule add priority 0 table main", ip)
		p.until("both nodes know", func(Status) bool {
			return errors.Is(p.a.Status()["peer"].Obstacle, ErrOverruled) &&
				errors.Is(p.b.Status()["peer"].Obstacle, ErrMisrouted)
		})
		p.b.drop("udp dport 7402")
		p.until("the obstacle changes", func(Status) bool { return errors.Is(p.b.Status()["peer"].Obstacle, ErrNoAnswer) })
		p.b.sh("nft flush ruleset")
		p.a.sh("%s rule del priority 0 table main", ip)
		p.until("the detour is ready", p.returned)
	})
}

func TestProbesOnTheSecondNetworkDoNotProveTheFirst(t *testing.T) {
	eachFamily(t, "route", func(p *pair, ip string) {
		p.a.sh(noReversePathFilter)
		p.b.sh(noReversePathFilter+"%s route add %s via %s", ip, p.a.cfg.First, p.a.cfg.Second)
		p.untilDefect(Misrouted)
		if got := p.other().cause(); got != string(Misrouted) {
			p.Errorf("got the cause %q, want %q", got, Misrouted)
		}
	})
}

func TestClosedPortIsNoDefect(t *testing.T) {
	p := newPair(t, ipv4)
	p.until("the detour is ready", direct)
	p.b.tcp.Close()
	p.until("trials fail", func(Status) bool { return p.other().tcp.failures > 2*checkAttempts })
	if got := p.other().tcp.defect; got != "" {
		t.Errorf("got the defect %q for a daemon that is stopping", got)
	}
}

// TestEndOfAFirewallReloadIsNoDefect lets the second network's repeated SYN pass just after the reload, while the last
// attempt on the first network still waits for the reply to a SYN that was dropped.
func TestEndOfAFirewallReloadIsNoDefect(t *testing.T) {
	p := newPair(t, ipv4)
	p.until("the detour is ready", direct)
	o := p.other()
	o.trial.abort()
	o.tcp.abort()
	o.tcp = tcpCheck{failures: checkAttempts, since: p.now, trial: trial{began: p.now.Add(900 * time.Millisecond)}}
	p.a.Enter()
	o.trial.start(p.a.cfg, secondPath, o.First, p.now)
	check.Until(t, "the trial passes", func() bool { return o.trial.poll(p.now.Add(time.Second), trialTimeout) })
	if o.tcp.record(o.trial.verified, o.tcp.began.Add(tcpTimeout)); o.tcp.defect != "" {
		t.Errorf("got the defect %q, although both networks were blocked equally", o.tcp.defect)
	}
}

func TestTrialOutlastsThePeersPatience(t *testing.T) {
	p := newPair(t, ipv4)
	cfg := p.b.cfg
	cfg.Port += 100
	listener, err := net.Listen("tcp", netip.AddrPortFrom(cfg.First, cfg.Port).String())
	check.Must(t, err)
	defer listener.Close()
	var attempt trial
	attempt.start(cfg, firstPath, cfg.First, p.now)
	conn, err := listener.Accept()
	check.Must(t, err)
	conn.Close()
	check.Until(t, "the FIN arrives", func() bool { return p.b.sh("ss -Ht state close-wait") != "" })
	if !attempt.poll(p.now, 0) || !attempt.passed {
		t.Errorf("got %+v, want it to pass", attempt)
	}
}

func TestWhenTheFirstNetworkIsTried(t *testing.T) {
	p := newPair(t, ipv4)
	p.b.drop("tcp dport 7400")
	p.a.Enter()
	for name, c := range map[string]struct {
		change func(*peer)
		age    time.Duration
		want   bool
	}{
		"due":        {func(*peer) {}, checkInterval, true},
		"early":      {func(*peer) {}, checkInterval - 1, false},
		"suspicious": {func(o *peer) { o.tcp.failures = 1 }, 1, true},
		"idle":       {func(o *peer) { o.Idle = true }, trialInterval - 1, false},
		"idle, due":  {func(o *peer) { o.Idle = true }, trialInterval, true},
		"no reply":   {func(o *peer) { o.round.First = false }, time.Hour, false},
		"older peer": {func(o *peer) { o.checks, o.tcp.defect = false, NoTCP }, time.Hour, false},
		"absent":     {func(o *peer) { o.rule, o.tcp.defect = Rule{}, NoTCP }, time.Hour, false},
	} {
		o := &peer{checks: true, rule: Rule{presence: 1}, round: Round{First: true}, sequence: 10}
		o.First, o.tcp.began = p.b.cfg.First, p.now.Add(-c.age)
		c.change(o)
		if o.tryFirst(p.a.cfg, p.now); o.tcp.running != c.want || o.tcp.defect != "" {
			t.Errorf("%s: got %+v, want running=%v and no defect", name, o.tcp, c.want)
		}
		o.round.First = false
		for answered := uint64(11); c.want && answered <= 12; answered++ {
			o.paths[firstPath].sequence = answered
			if o.tryFirst(p.a.cfg, p.now.Add(time.Hour)); o.tcp.running != (answered == 11) {
				t.Errorf("%s: got running=%v after reply %d, want it to fail once overtaken", name, o.tcp.running, answered)
			}
		}
	}
}

func TestVerdictOfTrials(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	for name, c := range map[string]struct {
		attempts, second int
		passed           bool
		sent             int
		want             Defect
	}{
		"no connection":      {3, 1, false, 0, NoTCP},
		"no acknowledgement": {3, 2, false, 1448, NoLarge},
		"two lost packets":   {2, 1, false, 0, ""},
		"daemon stops":       {3, 0, false, 0, ""},
		"daemon starts":      {3, 3, false, 0, ""},
		"success":            {3, 1, true, 1448, ""},
	} {
		var got tcpCheck
		for i := range c.attempts {
			got.trial = trial{passed: c.passed, sent: c.sent, began: at(i)}
			got.record(period{at(c.second), at(c.second)}, at(i+1))
		}
		if got.defect != c.want {
			t.Errorf("%s: got %q, want %q", name, got.defect, c.want)
		}
	}
}

func TestLossIsComparedWithTheSecondNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		first, second int // the replies between two gaps
		want          Defect
	}{"first": {20, 1000, Lossy}, "both": {20, 30, ""}, "rare": {cleanAfter + 1, 1000, ""}} {
		p := peer{rule: Rule{presence: 1}}
		for i := 1; i < 1000; i++ {
			p.loss.replied(secondPath, i%c.second == 0)
			p.loss.replied(firstPath, i%c.first == 0)
		}
		if p.defect() != c.want {
			t.Errorf("%s: got %q, want %q", name, p.defect(), c.want)
		}
	}
}
