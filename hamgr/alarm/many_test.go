package alarm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime/quotedprintable"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// delivery is one message to a receiver.
type delivery struct {
	time    time.Time
	notices []Notice
}

// site runs the leader's alarms in simulated time, with a webhook and a mail receiver. Its guests run on h1.
type site struct {
	*agreed
	guests []string
	h1Down atomic.Bool

	mu        sync.Mutex
	delivered map[string][]delivery // by the type of the receiver
}

func newSite(t *testing.T, guests int, configure func(*Alarms)) *site {
	s := &site{agreed: newAgreed(t), guests: []string{"web1"}, delivered: map[string][]delivery{}}
	for i := 1; i < guests; i++ {
		s.guests = append(s.guests, fmt.Sprintf("g%02d", i))
		s.protect(s.guests[i])
	}
	time.Sleep(2 * maxEventAge)

	receivers := []config.Receiver{{Type: "webhook"}, {Type: "mail"}}
	a := New(config.Config{Alarms: receivers}, member{s.agreed, "h3"},
		func(host string) bool { return host != "h1" || !s.h1Down.Load() }, slog.New(slog.DiscardHandler))
	a.tune = func(to *sender) {
		to.transport = func(ctx context.Context, list ...Notice) error {
			if err := wait.Sleep(ctx, 10*time.Millisecond); err != nil {
				return err
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.delivered[to.Type] = append(s.delivered[to.Type], delivery{time.Now(), list})
			return nil
		}
	}
	configure(a)
	var running sync.WaitGroup
	running.Go(func() { a.Run(t.Context()) })
	t.Cleanup(running.Wait)
	time.Sleep(time.Second)
	return s
}

// take returns the messages that a receiver has got since the last call.
func (s *site) take(receiver string) []delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.delivered[receiver]
	delete(s.delivered, receiver)
	return list
}

// each proposes a command for every guest, with a pause after each.
func (s *site) each(pause time.Duration, c core.Command) {
	for _, guest := range s.guests {
		s.about(guest, c)
		time.Sleep(pause)
	}
}

func (s *site) failH1() {
	s.h1Down.Store(true)
	s.each(5*time.Millisecond, core.Command{Kind: core.FailOver, HostDown: true})
	s.each(5*time.Millisecond, core.Command{Kind: core.Restored})
	s.each(5*time.Millisecond, core.Command{Kind: core.Assign, Backup: "h3"})
}

// timely counts the notices by type and stage, and checks that none was delivered later than limit.
func timely(t *testing.T, list []delivery, limit time.Duration) string {
	t.Helper()
	count := map[string]int{}
	for _, d := range list {
		for _, n := range d.notices {
			count[n.Type+" "+string(n.Stage)]++
			if late := d.time.Sub(n.Time); late > limit {
				t.Fatalf("%s was %v late", n.text(), late)
			}
		}
	}
	return fmt.Sprint(count)
}

func TestEveryAlarmOfAHostWithSixtyGuestsArrivesInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 60, func(a *Alarms) {
			a.Limits = func(core.State) []core.Limit { time.Sleep(20 * time.Second); return nil }
			a.Waits = func(core.State) map[string]core.Wait { time.Sleep(200 * time.Millisecond); return nil }
		})
		s.failH1()
		time.Sleep(time.Minute)
		const begun = "map[compute.host.down begins:60 hamgr.protection.solo begins:60]"
		for receiver, messages := range map[string]int{"webhook": 120, "mail": 1} {
			list := s.take(receiver)
			if got := timely(t, list, 5*time.Second); got != begun || len(list) != messages {
				t.Errorf("%s: got %s in %d messages, want %s in %d", receiver, got, len(list), begun, messages)
			}
		}

		s.each(4*time.Second, core.Command{Kind: core.Synced})
		const ended = "map[hamgr.protection.solo ends:60]"
		if got := timely(t, s.take("webhook"), 5*time.Second); got != ended {
			t.Errorf("the webhook got %s, want %s", got, ended)
		}
		if list := s.take("mail"); timely(t, list, resolutionsWait) != ended || len(list) != 1 {
			t.Errorf("got %d mails about the new replicas, want one about all", len(list))
		}
	})
}

func TestPeopleWaitOnlyBrieflyForAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 20, func(*Alarms) {})
		wantMails := func(when string, count int, limit time.Duration) {
			t.Helper()
			time.Sleep(limit)
			list := s.take("mail")
			if timely(t, list, limit); len(list) != count {
				t.Errorf("%s: got %d mails, want %d", when, len(list), count)
			}
		}
		const brief = gatherFor + 100*time.Millisecond
		for _, guest := range s.guests[:2] {
			s.about(guest, core.Command{Kind: core.Degraded, Cause: "slow"})
		}
		wantMails("two alarms", 2, brief)
		s.about("web1", core.Command{Kind: core.FullyProtected})
		wantMails("the end of one of them", 1, brief)

		s.each(gatherFor/2-20*time.Millisecond, core.Command{Kind: core.GoSolo})
		time.Sleep(brief)
		timely(t, s.take("mail"), maxGathers*gatherFor+100*time.Millisecond)
		s.each(0, core.Command{Kind: core.Assign, Backup: "h3"})
		s.about("g02", core.Command{Kind: core.Synced})
		wantMails("the end of one of many", 0, resolutionsWait-time.Second)
		time.Sleep(brief)
		if got := s.take("mail"); len(got) != 1 {
			t.Errorf("got %d mails after %v, want the resolution", len(got), resolutionsWait)
		}

		s.about("g03", core.Command{Kind: core.Synced})
		time.Sleep(time.Second)
		s.about("g04", core.Command{Kind: core.Trouble})
		wantMails("an alarm behind a resolution", 2, time.Second+brief)
	})
}

func TestUnchangedClusterIsRarelyEvaluated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, alive := newAgreed(t), true
		l, _ := queued(c, func(string) bool { return alive })
		for _, step := range []struct {
			name   string
			change func()
			want   bool
		}{
			{"a second", func() {}, false},
			{"a command", func() { c.about("web1", core.Command{Kind: core.Trouble}) }, true},
			{"an unreachable host", func() { alive = false }, true},
			{"another second", func() {}, false},
			{"a long time", func() { time.Sleep(evaluationLasts) }, true},
		} {
			time.Sleep(time.Second)
			step.change()
			if l.follow(c.State()); l.found.time.Equal(time.Now()) != step.want {
				t.Errorf("after %s: evaluated: %t, want %t", step.name, !step.want, step.want)
			}
		}
	})
}

func TestBurstOfChangesIsEvaluatedFewTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		s := newSite(t, 60, func(a *Alarms) {
			a.Waits = func(core.State) map[string]core.Wait { calls.Add(1); time.Sleep(20 * time.Millisecond); return nil }
		})
		time.Sleep(500 * time.Millisecond)
		calls.Store(0)
		s.each(20*time.Millisecond, core.Command{Kind: core.Trouble})
		time.Sleep(100 * time.Millisecond)
		if got := timely(t, s.take("webhook"), 50*time.Millisecond); calls.Load() > 10 || !strings.Contains(got, ":60") {
			t.Errorf("got %s with %d evaluations, want 60 messages with at most 10", got, calls.Load())
		}
	})
}

func TestForecastsRaiseTheirAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, func(a *Alarms) {
			a.Limits = func(core.State) []core.Limit { return []core.Limit{{Nodes: []string{"h1"}, Guests: []string{"web1"}}} }
			a.Shortages = func(core.State) []core.Shortage { return []core.Shortage{{Node: "h2", Guests: []string{"web1"}}} }
		})
		time.Sleep(neededAfter + 2*time.Second)
		const want = "map[hamgr.host.needed begins:1 hamgr.host.room begins:1]"
		if got := timely(t, s.take("webhook"), time.Second); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// hostFailure returns the notices of a failed host with twelve guests, after two older alarms have ended.
func hostFailure() []Notice {
	list := []Notice{
		{Type: Service, Stage: Ends, Guest: "db"}, {Type: Solo, Stage: Ends, Guest: "g00"},
		{Type: Away, Stage: Begins, Host: "h9"},
	}
	for i := range 12 {
		guest := fmt.Sprintf("g%02d", i)
		list = append(list, Notice{Type: Solo, Stage: Begins, Guest: guest, Host: "h2"},
			Notice{Type: HostDown, Stage: Begins, Guest: guest, Host: "h1", Cause: "no\nheartbeat <!here>"})
	}
	for i, n := range list {
		n.Time = noon
		list[i] = n.identified()
	}
	return list
}

func TestSummaryForChat(t *testing.T) {
	const guests = "g00, g01, g02, g03, g04, g05, g06, g07, g08, g09 and 2 more"
	const want = `site: compute.host.down on h1 (summary of 27 notifications)
- compute.host.down on h1: ` + guests + ` (g00: no heartbeat &lt;!here&gt;)
- hamgr.host.away: h9
- hamgr.protection.solo: ` + guests + `
- hamgr.guest.service is over: db`
	if got := chatText(summarize(hostFailure()), destination{Cluster: "site"}, slackEscapes); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestSummaryByMailListsEveryAlarm(t *testing.T) {
	box, addr, _ := mailServer(t, false)
	to := destination{Receiver: config.Receiver{Type: "mail", URL: "smtp://" + addr, To: "ops@example.org"}, Cluster: "site"}
	check.Must(t, to.deliver(t.Context(), hostFailure()...))
	m := check.Receive(t, box.got, "a mail")
	const want = "[site] CRITICAL: compute.host.down on h1 (summary of 27 notifications)"
	if got := m.Header.Get("Subject"); got != want {
		t.Errorf("got the subject %q, want %q", got, want)
	}
	body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
	check.Must(t, err)
	for _, n := range hostFailure() {
		if !strings.Contains(string(body), "11:00:00 "+n.text()) {
			t.Errorf("the mail lacks %q:\n%s", n.text(), body)
		}
	}
}

func TestNoticesInOneMessage(t *testing.T) {
	for receiver, want := range map[string]int{
		"mail": 150, "chat": 150, "discord": 150, "teams": 150, "syslog": maxBatch, "alertmanager": maxBatch,
		"webhook": 1, "cloudevents": 1, "doctor": 1, "doctor-southbound": 1, "vitrage": 1, "masakari": 1,
	} {
		to := destination{Receiver: config.Receiver{Type: receiver}}
		if got := len(slices.Collect(to.batches(make([]Notice, 150)))[0]); got != want {
			t.Errorf("%s: got %d, want %d", receiver, got, want)
		}
	}
}

func TestSyslogSendsManyAlarmsOverOneConnection(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	check.Must(t, err)
	defer server.Close()
	stream := make(chan []byte, 1)
	go func() {
		if conn, err := server.Accept(); err == nil {
			text, _ := io.ReadAll(conn)
			conn.Close()
			stream <- text
		}
	}()
	to := destination{Receiver: config.Receiver{Type: "syslog", URL: "tcp://" + server.Addr().String()}}
	check.Must(t, to.deliver(t.Context(), hostFailure()...))
	if got := strings.Count(string(check.Receive(t, stream, "the messages")), " hamgr - "); got != len(hostFailure()) {
		t.Errorf("got %d messages, want %d", got, len(hostFailure()))
	}
}

func TestForecastsAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		s := newSite(t, 1, func(a *Alarms) {
			a.Shortages = func(core.State) []core.Shortage {
				if !full.Load() {
					return nil
				}
				return []core.Shortage{{Node: "h2", Guests: []string{"web1"}}}
			}
		})
		for _, want := range []string{"map[hamgr.host.room begins:1]", "map[hamgr.host.room ends:1]"} {
			full.Store(!full.Load())
			time.Sleep(2 * neededAfter)
			if got := timely(t, s.take("webhook"), time.Second); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestWhichResolutionsWaitForOthers(t *testing.T) {
	solo := func(count int, stage Stage) []Notice {
		return slices.Repeat([]Notice{{Type: Solo, Stage: stage}}, count)
	}
	many := solo(summaryFrom, Begins)
	for name, c := range map[string]struct {
		queued, active []Notice
		want           bool
	}{
		"nothing":          {nil, many, false},
		"one of many":      {solo(1, Ends), many, true},
		"all but the last": {solo(summaryFrom-1, Ends), many[:1], true},
		"all":              {solo(summaryFrom, Ends), nil, false},
		"one of a few":     {solo(1, Ends), many[:summaryFrom-2], false},
		"a new alarm":      {solo(1, Begins), many, false},
		"another type too": {append(solo(1, Ends), Notice{Type: Lost, Stage: Ends}), many, false},
	} {
		s := &sender{queue: &queue{list: c.queued}, lasting: func() []Notice { return c.active }}
		if got := s.awaitsResolutions(); got != c.want {
			t.Errorf("%s: waits: %t, want %t", name, got, c.want)
		}
	}
}

// A new leader needs time for its first forecast, and has not seen the problem for as long as a new alarm requires.
func TestNextLeaderKeepsTheAlarmsOfForecasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, func(a *Alarms) {
			a.Shortages = func(core.State) []core.Shortage {
				time.Sleep(5 * time.Second)
				return []core.Shortage{{Node: "h2", Guests: []string{"web1"}}}
			}
		})
		for _, want := range []string{"map[hamgr.host.room begins:1]", "map[]"} {
			time.Sleep(2*neededAfter + 2*memoInterval)
			if got := timely(t, s.take("webhook"), time.Second); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			s.lead("h2")
			time.Sleep(10 * time.Second)
			s.lead("h3")
		}
	})
}

func TestNetworkFaultsReachTheReceivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 1, func(a *Alarms) {
			a.Network = func() ([]core.Unfit, bool) { return []core.Unfit{{Node: "h1", Why: "no carrier"}}, true }
		})
		time.Sleep(time.Minute)
		if got, want := timely(t, s.take("webhook"), time.Second), "map["+Network+" begins:1]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// watchedCluster counts the watches that have not been stopped.
type watchedCluster struct {
	Cluster
	watches atomic.Int32
}

func (c *watchedCluster) Watch() (<-chan struct{}, func()) {
	c.watches.Add(1)
	changed, _ := c.Cluster.Watch()
	return changed, func() { c.watches.Add(-1) }
}

func TestFormerLeaderLeavesNoWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &watchedCluster{}
		s := newSite(t, 1, func(a *Alarms) { c.Cluster, a.cluster = a.cluster, c })
		s.lead("h2")
		time.Sleep(time.Second)
		if got := c.watches.Load(); got != 1 {
			t.Errorf("got %d watches, want only the one that waits for the next election", got)
		}
	})
}

// An alarm without an event cannot be replayed, so the next leader has to find its problem again.
func TestMemoOmitsAnUndeliveredAlarmWithoutAnEvent(t *testing.T) {
	c := newAgreed(t)
	l, s := queued(c, func(string) bool { return true })
	l.network = func() ([]core.Unfit, bool) { return []core.Unfit{{Node: "h1", Why: "no carrier"}}, true }
	l.follow(c.State())
	for want := range 2 {
		if got := l.memo(c.State()).Lasting; len(got) != want {
			t.Errorf("got the active alarms %v after %d deliveries", got, want)
		}
		texts(s)
	}
}

func TestSyslogReportsAMessageThatWasNotSent(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	check.Must(t, err)
	defer server.Close()
	to := destination{Receiver: config.Receiver{Type: "syslog", URL: "udp://" + server.LocalAddr().String()}}
	to.Node = strings.Repeat("h", 1<<16)
	if err := to.deliver(t.Context(), hostFailure()...); !errors.Is(err, syscall.EMSGSIZE) {
		t.Errorf("got %v, want that the datagram is too large", err)
	}
}
