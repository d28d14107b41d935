package detour

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestWhichSecondNetworkReplacesAFaultyFirst(t *testing.T) {
	now := time.Now()
	both, second := Round{First: true, Second: true}, Round{Second: true}
	lossy := func(p *peer) { p.loss.gaps = lossyAfter }
	small := func(p *peer) { p.trial.passed, p.trial.smallOnly = false, true }
	peerSmall := func(p *peer) { p.smallOnly = true }
	missed := func(p *peer) { p.rule.firstMissed = failAfter - 1 }
	active := func(p *peer) { p.rule.wants, p.rule.failed = true, now }
	failed := func(p *peer) { p.rule.firstMissed = failAfter }
	for name, c := range map[string]struct {
		changes []func(*peer)
		round   Round
		want    bool
	}{
		"no defect":                     {nil, both, false},
		"defect":                        {[]func(*peer){lossy}, both, true},
		"defect, small packets":         {[]func(*peer){lossy, small}, both, false},
		"defect, peer's small packets":  {[]func(*peer){lossy, peerSmall}, both, false},
		"failure, small packets":        {[]func(*peer){missed, small}, second, true},
		"first reply after the failure": {[]func(*peer){active, failed, small}, both, true},
		"repaired, small packets":       {[]func(*peer){active, small}, both, false},
	} {
		p := &peer{ready: true, rule: Rule{presence: 1}, trial: trial{passed: true, began: now}, round: c.round}
		for _, change := range c.changes {
			change(p)
		}
		if new(Detour).endRound(p, now); p.rule.Active() != c.want {
			t.Errorf("%s: got active=%v, want %v", name, p.rule.Active(), c.want)
		}
	}
}

func TestRoundIsSilentOnlyWithoutAnyReply(t *testing.T) {
	now := time.Now()
	for round, want := range map[Round]bool{{}: true, {First: true}: false, {Second: true}: false} {
		p := &peer{round: round, trial: trial{began: now}}
		if new(Detour).endRound(p, now); p.silent != want {
			t.Errorf("%+v: got silent=%v, want %v", round, p.silent, want)
		}
	}
}

func TestStrayRepliesExpire(t *testing.T) {
	now := time.Now()
	for age, want := range map[time.Duration]bool{answerLifetime - 1: true, answerLifetime: false} {
		var p peer
		p.paths[secondPath].strayed, p.paths[secondPath].heard, p.paths[firstPath].heard = true, now.Add(-age), now
		if new(Detour).endRound(&p, now); p.paths[secondPath].strayed != want || p.paths[firstPath].strayed {
			t.Errorf("after %v: got %+v, want strayed=%v on the second path only", age, p.paths, want)
		}
	}
}

func TestDefectKeepsTheSecondNetworkProbed(t *testing.T) {
	now := time.Now()
	p := &peer{rule: Rule{presence: 1}, tcp: tcpCheck{defect: NoTCP}}
	p.paths[secondPath].probed = now.Add(-1)
	d := &Detour{sockets: sockets{-1, -1, -1}} // Nothing is sent.
	if d.startRound(p, now); !p.paths[secondPath].probed.Equal(now) {
		t.Error("got no probe on the second network")
	}
}

func TestCauseOfADetour(t *testing.T) {
	for want, p := range map[string]peer{
		"requested by the peer": {rule: Rule{peerWants: true, presence: 1}, loss: lossCount{gaps: lossyAfter}},
		"loss":                  {rule: Rule{wants: true, presence: 1}, loss: lossCount{gaps: lossyAfter}},
		"no reply":              {rule: Rule{wants: true, presence: 1}},
	} {
		if got := p.cause(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSilenceWithoutADetourNeedsNoRepair(t *testing.T) {
	p := newPair(t, ipv4)
	var log strings.Builder
	p.a.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	p.a.Enter()
	p.a.SetPeers([]Peer{{First: p.b.cfg.First.Next(), Second: p.b.cfg.Second.Next()}}) // No host has these addresses.
	p.a.step(p.now)
	step := func(round Round) {
		p.now, p.a.peers[p.b.cfg.First.Next()].round = p.now.Add(activeRepairInterval), round
		p.a.step(p.now)
	}
	step(Round{Second: true})
	if step(Round{}); p.a.repaired.Equal(p.now) {
		t.Error("got a repair for a network that is not in use")
	}
	if step(Round{First: true, PeerWants: true}); !strings.Contains(log.String(), `cause="requested by the peer"`) {
		t.Errorf("got the log %q, want the cause of the detour", log.String())
	}
}

func TestStatusOfPartialFaults(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		change func(*peer)
		want   Status
	}{
		"defect": {func(p *peer) { p.tcp.defect = NoTCP }, Status{Second: true, Defect: NoTCP, flags: flagReady}},
		"peer uses a detour": {
			func(p *peer) { p.detouring = true }, Status{First: true, Second: true, PeerDetouring: true, flags: flagReady},
		},
		"stray reply": {
			func(p *peer) { p.paths[secondPath].strayed = true }, Status{First: true, Second: true, Obstacle: ErrMisrouted},
		},
		"own segment is lost": {
			func(p *peer) { p.trial = trial{smallOnly: true} },
			Status{First: true, Second: true, Obstacle: ErrNoTCP, flags: flagReady | flagSmallOnly},
		},
		"peer's segment is lost": {
			func(p *peer) { p.smallOnly = true }, Status{First: true, Second: true, Obstacle: ErrNoTCP, flags: flagReady},
		},
	} {
		p := &peer{ready: true, rule: Rule{presence: 1}, trial: trial{passed: true}}
		p.paths[firstPath].answered, p.paths[secondPath].answered = now, now
		c.change(p)
		d := &Detour{peers: map[netip.Addr]*peer{{}: p}}
		if d.publish(now); d.Status()[""] != c.want {
			t.Errorf("%s: got %+v, want %+v", name, d.Status()[""], c.want)
		}
	}
}

func TestPrecedingRuleOnlyAccompaniesAnotherObstacle(t *testing.T) {
	now := time.Now()
	working := &peer{Peer: Peer{Name: "working"}, ready: true, trial: trial{passed: true}}
	working.paths[secondPath].answered = now
	d := &Detour{overruled: "priority 0, table 100", peers: map[netip.Addr]*peer{
		netip.MustParseAddr("10.77.0.2"): working, netip.MustParseAddr("10.77.0.3"): {Peer: Peer{Name: "silent"}},
	}}
	if d.publish(now); d.Status()["working"].Obstacle != nil {
		t.Errorf("got %v for a working detour, want no obstacle", d.Status()["working"].Obstacle)
	}
	got := d.Status()["silent"].Obstacle
	if !errors.Is(got, ErrNoAnswer) || !errors.Is(got, ErrOverruled) || !strings.Contains(got.Error(), d.overruled) {
		t.Errorf("got %v, want both obstacles and the rule", got)
	}
}
