package alarm

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

func TestQuorumWatch(t *testing.T) {
	var w quorumWatch
	for _, step := range []struct {
		second int64
		reason string
		want   Stage
	}{
		{0, "election", ""}, {29, "election", ""}, {30, "", ""}, // too short
		{31, "start h2", ""}, {60, "start h2", ""}, {61, "start h2", Begins}, {99, "start h2", ""},
		{100, "", Ends}, {101, "", ""},
	} {
		if n, _ := w.step("h1", step.reason, time.Unix(step.second, 0), quorumAfter); n.Stage != step.want {
			t.Errorf("second %d: got stage %q, want %q", step.second, n.Stage, step.want)
		}
	}
}

// TestQuorumAlarm runs a node that is not the leader.
func TestQuorumAlarm(t *testing.T) {
	receiver := strict.New("webhook")
	srv := httptest.NewServer(news.Of(receiver))
	defer srv.Close()
	cfg := config.Config{Node: "h1", Alarms: []config.Receiver{{Type: "webhook", URL: srv.URL}}}
	a := New(cfg, member{newAgreed(t), "h1"}, nil, slog.New(slog.DiscardHandler))
	var reason atomic.Value
	reason.Store("no leader; start h2 or h3")
	a.QuorumLost = func() string { return reason.Load().(string) }
	a.pollInterval, a.quorumAfter = time.Millisecond, 0
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { a.Run(ctx) })
	defer wg.Wait()
	defer cancel()

	news.Await(t, "the alarm", func() bool { return len(words(receiver)) > 0 })
	if got := a.LastKnown(core.State{}); len(got) != 1 || got[0].Severity != "CRITICAL" ||
		got[0].Cause != reason.Load() {
		t.Errorf("got the list %+v, want the quorum alarm with its reason", got)
	}
	reason.Store("")
	news.Await(t, "the end of the alarm", func() bool { return len(words(receiver)) > 1 })
	want := []string{"hamgr.cluster.quorum/h1 begins", "hamgr.cluster.quorum/h1 ends"}
	if got := words(receiver); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWaitingAlarm(t *testing.T) {
	c := newAgreed(t)
	l, s := queued(c, func(string) bool { return true })
	texts(s)
	waits := map[string]core.Wait{"web1": {For: "db", Why: "it waits for db"}}
	l.waits = func(core.State) map[string]core.Wait { return waits }
	tells(t, c, l, s, nil)
	l.since["hamgr.guest.waiting/web1"] = time.Now().Add(-waitingAfter)
	tells(t, c, l, s, []string{"hamgr.guest.waiting/web1 begins"})
	waits = nil
	tells(t, c, l, s, []string{"hamgr.guest.waiting/web1 ends"})
}

func TestWaitOnADrainedHostHasItsOwnAlarm(t *testing.T) {
	for _, c := range []struct {
		host core.Node
		code core.WaitCode
		want bool
	}{
		{core.Node{}, core.WaitBothHostsDown, false},
		{core.Node{Drained: true}, core.WaitBothHostsDown, true},
		{core.Node{Drained: true}, core.WaitLease, false},
		{core.Node{Drained: true, Reported: true}, core.WaitBothHostsDown, false},
	} {
		s := web1After(t)
		s.Nodes[s.Protections["web1"].Primary] = c.host
		l := leader{alive: func(string) bool { return false }, waits: func(core.State) map[string]core.Wait {
			return map[string]core.Wait{"web1": {Code: c.code, Why: "it waits"}}
		}}
		facts, _ := l.observe(s)
		if _, got := notices(s, facts)[Waiting+"/web1"]; got != c.want {
			t.Errorf("%s on %+v: got an alarm = %t, want %t", c.code, c.host, got, c.want)
		}
	}
}

func TestSingleCopyIsAMajorAlarmAfterADelay(t *testing.T) {
	s := web1After(t)
	p := s.Protections["web1"]
	p.Phase, p.Backup, p.Disks, p.Since = core.Off, "", true, time.Unix(0, 0)
	s.Protections["web1"] = p
	facts, _ := (&leader{alive: func(string) bool { return true }}).observe(s)
	facts.Now = time.Unix(1000, 0)
	n, raised := notices(s, facts)[SingleCopy+"/web1"]
	if !raised || severities[n.Type] != "MAJOR" || delay(n, s) != awayAfter {
		t.Errorf("got %+v, want a major alarm after %v", n, awayAfter)
	}
}
