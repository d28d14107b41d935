package alarm

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

// TestNextLeader checks that the next leader delivers, in order, the alarms that a receiver has missed, and repeats
// none to the other receivers.
func TestNextLeader(t *testing.T) {
	c := newAgreed(t)
	away, there := strict.New("webhook"), strict.New("webhook")
	away.SetAway(http.StatusBadGateway)
	a, b := httptest.NewServer(news.Of(away)), httptest.NewServer(news.Of(there))
	defer a.Close()
	defer b.Close()

	c.run(time.Millisecond, []config.Receiver{{Type: "webhook", URL: a.URL}, {Type: "webhook", URL: b.URL}}, "h2", "h3")
	c.about("web1", core.Command{Kind: core.FailOver, HostDown: true})
	c.about("web1", core.Command{Kind: core.Restored})
	c.about("web1", core.Command{Kind: core.Assign, Backup: "h3"})
	c.about("web1", core.Command{Kind: core.Synced})
	c.about("web1", core.Command{Kind: core.Trouble, Cause: "its watchdog fired"})
	events := c.State().Events
	lastIndex := events[len(events)-1].Index // It varies, because memos take indexes too.
	last := "hamgr.guest.trouble/web1 message"
	news.Await(t, "one receiver has all", func() bool { return slices.Contains(words(there), last) })
	news.Await(t, "the next leader could know that", func() bool {
		m, _ := readMemo(c.State())
		return len(m.Behind) == 1 && m.Index >= lastIndex
	})

	told := len(there.Taken())
	c.lead("h2")
	away.SetAway(0)
	news.Await(t, "the other has all", func() bool { return slices.Contains(words(away), last) })
	if got := words(away); !slices.Contains(got, "compute.host.down/h1 begins") ||
		slices.Index(got, "compute.host.down/h1 begins") > slices.Index(got, last) {
		t.Errorf("got %q, want the alarm for h1 before %q", got, last)
	}

	c.about("web1", core.Command{Kind: core.GoSolo, Cause: "h3 is silent"})
	news.Await(t, "both are told by the new leader", func() bool {
		got := words(there) // read only once, because more may arrive
		return len(got) == told+1 && strings.HasPrefix(got[told], "hamgr.protection.solo/web1 begins")
	})
}

// TestRepeats checks that active alerts are repeated to Alertmanager, and resolved ones only for a while.
func TestRepeats(t *testing.T) {
	c := newAgreed(t)
	receiver := strict.New("alertmanager")
	srv := httptest.NewServer(news.Of(receiver))
	defer srv.Close()
	ctx, cancel := context.WithCancel(context.Background())
	a := New(config.Config{Alarms: []config.Receiver{{Type: "alertmanager", URL: srv.URL}}}, member{c, "h3"},
		func(string) bool { return false }, slog.New(slog.DiscardHandler))
	a.tune = func(s *sender) { s.repeatEvery = time.Millisecond }
	var wg sync.WaitGroup
	wg.Go(func() { a.Run(ctx) })
	defer wg.Wait()
	defer cancel()

	c.about("web1", core.Command{Kind: core.GoSolo})
	news.Await(t, "it is repeated", func() bool { return len(receiver.Taken()) > 5 })
	c.must(core.Command{Kind: core.Unprotect, Domain: "web1"})
	var ended map[string]any
	news.Await(t, "it ends", func() bool {
		list := receiver.Taken()
		ended = list[len(list)-1]
		return ended["startsAt"] == nil
	})

	if !matches(fmt.Sprint(ended["labels"]), "alertname:hamgr.protection.solo guest:web1") {
		t.Errorf("got %v, want the labels of web1's solo alarm", ended)
	}
	told := len(receiver.Taken())
	news.Await(t, "its end is repeated, for an Alertmanager whose clock is behind", func() bool {
		return len(receiver.Taken()) > told+5
	})
	if again := receiver.Taken()[told+5]; fmt.Sprint(again) != fmt.Sprint(ended) {
		t.Errorf("it has ended with %v, and then with %v", ended, again)
	}
}

// queued runs a leader whose sender is never started, and returns the queued notices.
func queued(c *agreed, alive func(string) bool) (*leader, *sender) {
	s := newSender(destination{Receiver: config.Receiver{Type: "doctor", URL: "http://x"}},
		slog.New(slog.DiscardHandler))
	l := newLeader(c.State(), []*sender{s}, alive, slog.New(slog.DiscardHandler))
	return l, s
}

func texts(s *sender) (out []string) {
	for _, n := range s.queue.waiting() {
		out = append(out, n.ID+" "+string(n.Stage))
	}
	s.queue.list = nil
	return out
}

// tells lets a leader examine the cluster, and checks the resulting notices.
func tells(t *testing.T, c *agreed, l *leader, s *sender, want []string) {
	t.Helper()
	l.follow(c.State())
	if got := texts(s); !slices.Equal(got, want) {
		t.Errorf("told %q, want %q", got, want)
	}
}

// TestEnds checks that every alarm is resolved, even without an event or across a change of leader.
func TestEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAgreed(t)
		up := map[string]bool{}
		l, s := queued(c, func(host string) bool { return up[host] })
		texts(s)
		step := func(want ...string) { t.Helper(); tells(t, c, l, s, want) }
		c.about("web1", core.Command{Kind: core.FailOver, HostDown: true})
		step("compute.host.down/h1 begins", "hamgr.protection.solo/web1 begins")
		up["h1"] = true
		step()
		time.Sleep(hostUpAfter / 2)
		up["h1"] = false // it was alive only briefly
		step()
		up["h1"] = true
		step()
		m, _ := l.nextMemo(c.State())
		if m.Index == 0 || len(m.Lasting) != 2 {
			t.Errorf("got the memo %+v, want an index and two active alarms", m)
		}

		c.note(m)
		l, s = queued(c, func(host string) bool { return up[host] })
		step()
		time.Sleep(hostUpAfter)
		step("compute.host.down/h1 ends")
		c.about("web1", core.Command{Kind: core.Restored})
		c.about("web1", core.Command{Kind: core.MarkLost, Cause: "h2 is silent"})
		step("hamgr.protection.lost/web1 begins", "hamgr.protection.solo/web1 ends")
		c.must(core.Command{Kind: core.Unprotect, Domain: "web1"})
		step("hamgr.protection.lost/web1 ends")
		step()
	})
}

// TestReported checks that a host counts as failing until its monitor clears the report, or the report expires.
func TestReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAgreed(t)
		l, s := queued(c, func(string) bool { return true })
		texts(s)
		say := func(typ string, over bool) {
			kind := map[bool]core.Kind{false: core.HostReported, true: core.ReportOver}[over]
			c.must(core.Command{
				Kind: kind, Report: &core.Report{Host: "h2", Type: typ, Taken: time.Now(),
					Time: time.Now(), Over: over},
			})
		}

		step := func(want ...string) { t.Helper(); tells(t, c, l, s, want) }
		say("fan", false)
		step("hamgr.host.reported/h2 begins")
		say("fan", true)
		step("hamgr.host.reported/h2 ends")
		say("disk", false)
		step("hamgr.host.reported/h2 begins")
		time.Sleep(core.ReportLasts - time.Second)
		step()
		time.Sleep(time.Second)
		step("hamgr.host.reported/h2 ends")
		c.must(core.Command{Kind: core.HostReported, Report: &core.Report{Type: "fan", Taken: time.Now()}})
		step() // it hosts no guest
	})
}

// TestLate checks that a delayed notice about a host that has recovered is dropped, because Doctor's inspector would
// take the host out of service.
func TestLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newAgreed(t)
		l, s := queued(c, func(string) bool { return true })
		c.about("web1", core.Command{Kind: core.FailOver, HostDown: true})
		l.follow(c.State())
		down := s.queue.waiting()[len(s.queue.waiting())-2]
		if s.late(down) {
			t.Error("it is down, and Doctor is not told")
		}
		time.Sleep(hostUpAfter)
		l.follow(c.State())
		if !s.late(down) {
			t.Errorf("%s is back, and Doctor is to take it out of service", down.Host)
		}
		for _, n := range s.queue.waiting() {
			if body, ok := doctor(n, destination{}).(Alarm); ok && n.Stage == Ends && body.Type == HostDown {
				t.Errorf("Doctor takes this for another death: %+v", body)
			}
		}
	})
}

// TestForgotten checks that a receiver gets the active alarms if the events that it has missed were discarded.
func TestForgotten(t *testing.T) {
	c := newAgreed(t)
	l, s := queued(c, func(string) bool { return false })
	c.about("web1", core.Command{Kind: core.GoSolo})
	l.follow(c.State())
	texts(s)
	m, _ := l.nextMemo(c.State())
	c.note(m)
	for range 300 {
		c.about("web1", core.Command{Kind: core.Trouble})
	}
	_, s = queued(c, func(string) bool { return false })
	if n := s.queue.waiting()[0]; n.ID != "hamgr.protection.solo/web1" || doctor(n, destination{}) == nil {
		t.Errorf("got %+v first, want web1's solo alarm", n)
	}
}

// TestForgottenEnd checks that a receiver learns of an alarm's end, even if that event was discarded before the next
// leader was elected.
func TestForgottenEnd(t *testing.T) {
	c := newAgreed(t)
	l, s := queued(c, func(string) bool { return false })
	c.about("web1", core.Command{Kind: core.GoSolo})
	l.follow(c.State())
	texts(s)
	c.about("web1", core.Command{Kind: core.Assign, Backup: "h3"})
	c.about("web1", core.Command{Kind: core.Synced})
	for range 300 {
		c.about("web1", core.Command{Kind: core.Trouble})
		l.follow(c.State())
	}
	m, _ := l.nextMemo(c.State())
	c.note(m)
	_, s = queued(c, func(string) bool { return false })
	if got := texts(s); !slices.Contains(got, "hamgr.protection.solo/web1 ends") {
		t.Errorf("the next leader tells %d others, and not that it is over", len(got))
	}
}

// TestShow checks that the leader lists the active alarms, the receivers that work, and the errors of the others.
func TestShow(t *testing.T) {
	c := newAgreed(t)
	there, away := httptest.NewServer(strict.New("webhook")), httptest.NewServer(strict.New("webhook"))
	defer there.Close()
	away.Close()
	a := New(config.Config{Node: "h3",
		Alarms: []config.Receiver{{Type: "webhook", URL: there.URL}, {Type: "webhook", URL: away.URL + "/secret"}}},
		member{c, "h3"}, nil, slog.New(slog.DiscardHandler))
	if _, ok := a.Active(); ok {
		t.Error("it does not lead yet")
	}
	c.about("web1", core.Command{Kind: core.FailOver, HostDown: true, Cause: "h1 is silent"})
	a.leader.Store(newLeader(c.State(), nil, func(string) bool { return false }, a.log))
	list, ok := a.Active()
	slices.SortFunc(list, func(a, b apiv1.Alarm) int { return strings.Compare(a.ID, b.ID) })
	if !ok || len(list) != 2 || list[0].Host != "h1" || list[0].Guest != "" || list[1].Guest != "web1" ||
		list[1].Cause != "h1 is silent" || list[1].Since.IsZero() {
		t.Errorf("got %+v, want the alarms of h1 and web1", list)
	}
	got := a.Test(t.Context(), "asked by alice")
	if len(got) != 2 || got[0] != (apiv1.AlarmTest{Node: "h3", Receiver: "webhook " + there.URL}) ||
		got[1].Receiver != "webhook "+away.URL || !strings.Contains(got[1].Problem, "refused") {
		t.Errorf("got %+v, want one working receiver and one refused connection", got)
	}
}

func TestFirstLeaderOfALargeClusterSendsNoOldEvents(t *testing.T) {
	now := time.Now()
	s := core.State{Index: 257, Earlier: [][]core.Event{{
		{Index: 1, Time: now.Add(-time.Hour), Kind: core.FailOver, Domain: "web1", Node: "h1", HostDown: true},
	}}}
	for index := uint64(2); index <= s.Index; index++ {
		s.Events = append(s.Events, core.Event{Index: index, Time: now.Add(time.Hour), Kind: core.Protect})
	}
	if l := newLeader(s, nil, func(string) bool { return false }, slog.New(slog.DiscardHandler)); l.memoIndex != 1 {
		t.Errorf("got the events after index %d, want only those after the old failover", l.memoIndex)
	}
}
