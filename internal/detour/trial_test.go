package detour

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestTimestampsLengthenTheTCPHeader(t *testing.T) {
	for options, want := range map[uint8]int{0: 12, 1: 24, 6: 12, 7: 24} {
		if got := extraHeader(&unix.TCPInfo{Options: options}); got != want {
			t.Errorf("options %d: got %d bytes, want %d", options, got, want)
		}
	}
}

func TestSuccessfulTrialReplacesTheLastResult(t *testing.T) {
	p := newPair(t, ipv4)
	connected, ended := p.now.Add(time.Second), p.now.Add(2*time.Second)
	attempt := trial{smallOnly: true, sent: 1}
	defer attempt.abort()
	attempt.start(p.b.cfg, firstPath, p.b.cfg.First, p.now)
	check.Until(t, "the segment is sent", func() bool { return attempt.poll(connected, trialTimeout) || attempt.sent > 0 })
	if !attempt.running || attempt.sent != len(trialData) || attempt.datagram <= attempt.sent {
		t.Fatalf("got %+v, want a running trial that has sent all its data", attempt)
	}
	check.Until(t, "the trial ends", func() bool { return attempt.poll(ended, trialTimeout) })
	if !attempt.passed || attempt.smallOnly || attempt.running || attempt.verified != (period{p.now, ended}) {
		t.Errorf("got %+v, want a success from %v to %v", attempt, p.now, ended)
	}
}

func TestSegmentOfATrialHasItsOwnTimeout(t *testing.T) {
	p := newPair(t, ipv4)
	p.b.drop("meta length > 1400")
	p.a.Enter()
	connected := p.now.Add(time.Second)
	attempt := trial{passed: true}
	defer attempt.abort()
	attempt.start(p.a.cfg, firstPath, p.b.cfg.First, p.now)
	check.Until(t, "the segment is sent", func() bool { return attempt.poll(connected, trialTimeout) || attempt.sent > 0 })
	if attempt.poll(connected.Add(trialTimeout-1), trialTimeout) {
		t.Errorf("got %+v before the timeout, want it to continue", attempt)
	}
	if !attempt.poll(connected.Add(trialTimeout), trialTimeout) || attempt.passed || !attempt.smallOnly {
		t.Errorf("got %+v, want a connection that has lost its segment", attempt)
	}
}

func TestLocalErrorsKeepTheResultOfATrial(t *testing.T) {
	p := newPair(t, ipv4)
	cfg := p.b.cfg
	cfg.Port-- // The trial's source port is then the port of the node's listener.
	attempt := trial{passed: true}
	if attempt.start(cfg, firstPath, cfg.First, p.now); attempt != (trial{passed: true}) {
		t.Errorf("got %+v although the port is in use, want no change", attempt)
	}
	attempt = trial{passed: true, running: true, socket: -1}
	if attempt.poll(p.now, 0) || attempt.running || !attempt.passed {
		t.Errorf("got %+v for an unusable socket, want it to stop without a result", attempt)
	}
}

// watchedSocket returns a socket, and a function that reports whether it has been closed.
func watchedSocket(t *testing.T) (fd int, closed func() bool) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	check.Must(t, err)
	t.Cleanup(func() { unix.Close(ends[1]) })
	return ends[0], func() bool {
		_, err := unix.Read(ends[1], make([]byte, 1))
		return !errors.Is(err, unix.EAGAIN)
	}
}

func TestEndedTrialLeavesItsOldDescriptorAlone(t *testing.T) {
	fd, closed := watchedSocket(t)
	defer unix.Close(fd)
	attempt := trial{socket: fd}
	if attempt.abort(); closed() {
		t.Error("abort closed a descriptor that the trial no longer owns")
	}
}

func TestRemovedPeerClosesItsTrials(t *testing.T) {
	first, firstClosed := watchedSocket(t)
	second, secondClosed := watchedSocket(t)
	d := &Detour{peers: map[netip.Addr]*peer{{}: {
		tcp: tcpCheck{trial: trial{running: true, socket: first}}, trial: trial{running: true, socket: second},
	}}}
	d.SetPeers(nil)
	if d.updatePeers(); !firstClosed() || !secondClosed() {
		t.Errorf("got closed=%v and %v, want both sockets closed", firstClosed(), secondClosed())
	}
}

func TestFailureOnTheFirstNetworkStartsATrialOfTheSecond(t *testing.T) {
	p := newPair(t, ipv4)
	p.a.Enter()
	for name, c := range map[string]struct {
		trialAge, failureAge time.Duration
		answers, want        bool
	}{
		"failure since the trial":  {2, 1, true, true},
		"failure before the trial": {1, 2, true, false},
		"trial is due":             {trialInterval, time.Hour, true, true},
		"no reply":                 {trialInterval, 1, false, false},
	} {
		o := &peer{checks: true, rule: Rule{presence: 1}, round: Round{Second: c.answers}}
		o.First, o.tcp.since = p.b.cfg.First, p.now.Add(-c.failureAge)
		o.trial = trial{passed: true, began: p.now.Add(-c.trialAge)}
		p.a.endRound(o, p.now)
		if o.trial.abort(); o.trial.began.Equal(p.now) != c.want {
			t.Errorf("%s: got %+v, want a new trial: %v", name, o.trial, c.want)
		}
	}
}
