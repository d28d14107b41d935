package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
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

func TestLargeEntryGetsMoreTime(t *testing.T) {
	for size, want := range map[int]time.Duration{100: time.Second, 8 * raft.DefaultTimeoutScale: 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer far.Close()
			c, began := &conn{Conn: near}, time.Now()
			check.Must(t, c.SetDeadline(began.Add(time.Second)))
			if _, err := c.Write(make([]byte, size)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != want {
				t.Errorf("%d bytes: got %v after %v, want a timeout after %v", size, err, time.Since(began), want)
			}
		})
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
