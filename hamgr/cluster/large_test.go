package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestBatchIsPublishedOnceBeforeItsEvents(t *testing.T) {
	var m *machine
	var events []string
	m = newMachine(func(index uint64, e core.Event) {
		events = append(events, fmt.Sprint(index, " ", e.Kind, " at ", m.state.Load().Index))
	})
	host, managers := &core.Node{Name: "h1", ID: "1", Addr: "10.0.0.1"}, Config{Managers: map[string]string{"h1": "10.0.0.1"}}
	entries := []*raft.Log{{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(managers.voters())}, {Type: raft.LogNoop}}
	for _, kind := range []core.Kind{core.Drain, core.RegisterNode, core.RegisterNode, core.Drain} {
		data, err := encodeEntry(core.Command{Kind: kind, Node: host})
		check.Must(t, err)
		entries = append(entries, &raft.Log{Data: data})
	}
	for i, entry := range entries {
		entry.Index = uint64(i + 1)
	}

	for i, result := range m.ApplyBatch(entries) {
		if err, _ := result.(error); errors.Is(err, core.ErrUnknownNode) != (i == 2) || i != 2 && result != nil {
			t.Errorf("entry %d: got %v, want a refusal only for the drain before the registration", i+1, result)
		}
	}
	if got, want := strings.Join(events, ", "), fmt.Sprint("4 ", core.RegisterNode, " at 6, 6 ", core.Drain, " at 6"); got != want {
		t.Errorf("got the events %q, want %q", got, want)
	}
	if s := m.state.Load(); s.ManagersIndex != 1 || !s.Nodes["h1"].Drained {
		t.Errorf("got %+v, want the manager h1, drained", s)
	}
}

func TestLargeStateIsRestoredOnAllNodes(t *testing.T) {
	const guests = 4097
	l := newLab(t, noTimeouts)
	l.ledByH1("h1", "h2", "h3")
	plan := core.RestorePlan{Generation: core.GenerationGap, Definitions: map[string]string{}}
	for i := range guests {
		name := fmt.Sprint("g", i)
		plan.Definitions[name] = strings.Repeat("<disk/>", 64)
		plan.Protections = append(plan.Protections, core.Protection{
			Order: core.Order{Domain: name, UUID: name, OnLoss: core.OnLossRestart}, Owner: core.Owner{Primary: "h2"},
		})
	}
	check.Must(t, l.hosts["h1"].Propose(t.Context(), core.Command{Kind: core.RestoreState, RestorePlan: &plan}))
	for name := range l.hosts {
		l.sees(name, "all guests", func(s core.State) bool { return len(s.Protections) == guests && len(s.Definitions) == guests })
	}
}

func TestEntryFitsIntoTheLog(t *testing.T) {
	const xml = "<domain>&amp;</domain>"
	data, err := encodeEntry(core.Command{Definition: xml})
	if err != nil || !json.Valid(data) || !strings.Contains(string(data), xml) {
		t.Errorf("got %s and %v, want the XML as it is", data, err)
	}
	if _, err := encodeEntry(core.Command{Definition: strings.Repeat("x", maxEntrySize)}); !errors.Is(err, core.ErrBadCommand) {
		t.Errorf("got %v for an entry that the log could not read again, want a refusal", err)
	}
}

func TestOldAnswersAreRemovedOnlyNowAndThen(t *testing.T) {
	c, now, refusal := NewCandidates(newHosts()), time.Now(), errors.New("no")
	old, other := candidate{domain: "old"}, candidate{domain: "other"}
	c.note(old, refusal, now)
	c.note(other, refusal, now)
	c.note(candidate{}, nil, now.Add(2*maxUnfitFor))

	now = now.Add(2*maxUnfitFor + time.Second)
	if c.note(other, refusal, now); len(c.answers) != 3 || c.answers[other].lasted != unfitFor {
		t.Errorf("got %v, want all three answers, and the shortest pause after a forgotten refusal", c.answers)
	}
	c.note(other, refusal, now.Add(maxUnfitFor))
	if _, kept := c.answers[old]; kept || c.answers[other].lasted != 2*unfitFor {
		t.Errorf("got %v, want no old answer, and a longer pause after a recent refusal", c.answers)
	}
}

func TestLargeEntryGetsNoDeadlineWhereThereWasNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		go io.Copy(io.Discard, far)
		_, err := (&conn{Conn: near}).Write(make([]byte, 2*raft.DefaultTimeoutScale))
		check.Must(t, err)
	})
}

// withoutDeadlines is a connection that accepts everything but a deadline.
type withoutDeadlines struct{ net.Conn }

func (withoutDeadlines) SetDeadline(time.Time) error { return os.ErrNoDeadline }
func (withoutDeadlines) Write(p []byte) (int, error) { return len(p), nil }

func TestLargeEntryIsNotSentWithoutItsDeadline(t *testing.T) {
	c := &conn{Conn: withoutDeadlines{}, deadline: time.Now()}
	if _, err := c.Write(make([]byte, 2*raft.DefaultTimeoutScale)); !errors.Is(err, os.ErrNoDeadline) {
		t.Errorf("got %v, want the error of the deadline", err)
	}
}

func TestReplayStopsAtAGapUnlessItIsTolerated(t *testing.T) {
	logs := raft.NewInmemStore()
	for _, index := range []uint64{1, 3} {
		name := fmt.Sprint("h", index)
		data, err := encodeEntry(core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: name, ID: name, Addr: name}})
		check.Must(t, err)
		check.Must(t, logs.StoreLog(&raft.Log{Index: index, Data: data}))
	}
	for tolerated, hosts := range map[error]int{nil: 1, raft.ErrLogNotFound: 2} {
		m := newMachine(func(uint64, core.Event) {})
		err := m.replay(logs, 1, 3, tolerated)
		if got := len(m.state.Load().Nodes); got != hosts || errors.Is(err, raft.ErrLogNotFound) != (tolerated == nil) {
			t.Errorf("tolerating %v: got %d hosts and %v, want %d", tolerated, got, err, hosts)
		}
	}
}

// countedLog counts the reads of entries, and fails them with err.
type countedLog struct {
	raft.LogStore
	reads int
	err   error
}

func (l *countedLog) GetLog(index uint64, entry *raft.Log) error {
	l.reads++
	return cmp.Or(l.err, l.LogStore.GetLog(index, entry))
}

func TestLastKnownStateIsReusedUnlessAReadFailed(t *testing.T) {
	l := newLab(t, noTimeouts)
	l.ledByH1("h1", "h2", "h3")
	l.protect("web", "h1", "h2")
	for _, name := range []string{"h1", "h2", "h3"} {
		l.stop(name)
	}
	l.start("h1")
	h1 := l.hosts["h1"]
	logs := &countedLog{LogStore: h1.store.logs, err: io.ErrUnexpectedEOF}
	c := &Cluster{raft: h1.raft, machine: h1.machine, store: &store{logs: logs}}
	if got := c.LastKnown().Protections; len(got) > 0 {
		t.Errorf("got %v from an unreadable log", got)
	}
	logs.err = nil
	for _, reads := range []bool{true, false} {
		logs.reads = 0
		if got := c.LastKnown().Protections; len(got) != 1 || (logs.reads > 0) != reads {
			t.Errorf("got %v after %d reads, want the guest and reads = %t", got, logs.reads, reads)
		}
	}
}

func TestFailoverThatCannotBeEncodedLeavesTheLease(t *testing.T) {
	l := newLab(t, noTimeouts)
	l.ledByH1("h1", "h2", "h3")
	l.protect("web", "h2", "h3")
	l.must(core.Command{Kind: core.Synced, Domain: "web", Generation: 1})
	h1, tooLate := l.hosts["h1"], time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)
	err := h1.Propose(t.Context(), core.Command{Kind: core.FailOver, Domain: "web", Generation: 1, Time: tooLate})
	if _, ok := errors.AsType[*json.MarshalerError](err); !ok {
		t.Errorf("got %v, want the encoder's error", err)
	}
	h1.manager.Confirmed(h1.raft.CurrentTerm()) // Only then does it grant leases.
	if v := h1.Voter(); !v.Leads || v.Withheld["h2"] {
		t.Errorf("got %+v, want a leader that grants h2 its lease", v)
	}
}

func TestOnlyTheRegistrationOfAnOlderHostExaminesTheGuests(t *testing.T) {
	c := &Cluster{} // It has no state, so examining that panics.
	defer func() {
		if cause := recover(); cause != nil {
			t.Errorf("got %v, want no access to the state", cause)
		}
	}()
	for _, cmd := range []core.Command{
		{Kind: core.Drain, Node: &core.Node{Name: "h1"}},
		{Kind: core.RegisterNode},
		{Kind: core.RegisterNode, Node: &core.Node{Name: "h1", RunID: core.NewRunID("run")}},
	} {
		c.warnOfOlder(cmd)
	}
}

// phraseLog notes whether a log has contained a phrase.
type phraseLog struct {
	phrase string
	seen   atomic.Bool
}

func (l *phraseLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), l.phrase) {
		l.seen.Store(true)
	}
	return len(line), nil
}

func TestLeaderLogsWhyAGuestWaits(t *testing.T) {
	log := &phraseLog{phrase: "guest is waiting"}
	l := newLab(t, func(c *Config) { noTimeouts(c); c.Log = log })
	l.ledByH1("h1", "h2", "h3")
	l.protect("web", "h2", "h3")
	l.must(core.Command{Kind: core.Synced, Domain: "web", Generation: 1})
	s := newSight("h1", "h2", "h3")
	s.kill("h2")
	s.kill("h3")
	l.lead(s)
	l.until("the reason is logged", log.seen.Load)
}
