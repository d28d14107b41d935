package core

import (
	"slices"
	"testing"
	"time"
)

// busyCluster has a guest protected on h1 with its replica on h2. runID decides the level of the nodes.
type busyCluster struct {
	*testing.T
	State
}

func newBusyCluster(t *testing.T, runID string) *busyCluster {
	c := &busyCluster{T: t}
	for _, name := range []string{"h1", "h2", "h3"} {
		c.propose(Command{Kind: RegisterNode, Node: &Node{Name: name, ID: name, Addr: name, RunID: runID}})
	}
	c.protect(Order{Domain: "db", Mode: Buffer})
	return c
}

func (c *busyCluster) propose(cmd Command) {
	c.Helper()
	cmd.Time, cmd.Generation = time.Unix(int64(c.Index), 0), c.Protections[cmd.Domain].Generation
	if err := Apply(&c.State, c.Index+1, c.WithHistory(cmd)); err != nil {
		c.Fatal(err)
	}
}

func (c *busyCluster) protect(o Order) {
	o.UUID = o.Domain
	c.propose(Command{Kind: Protect, Protection: &Protection{Order: o, Owner: Owner{Primary: "h1", Backup: "h2"}}})
	c.propose(Command{Kind: Synced, Domain: o.Domain})
}

// failOver moves db to its backup host and protects it again.
func (c *busyCluster) failOver(planned bool) {
	from := c.Protections["db"].Primary
	if planned {
		c.propose(Command{Kind: Move, Domain: "db"})
	}
	c.propose(Command{Kind: FailOver, Domain: "db", Planned: planned, HostDown: !planned})
	c.propose(Command{Kind: Restored, Domain: "db"})
	c.propose(Command{Kind: Assign, Domain: "db", Backup: from})
	c.propose(Command{Kind: Synced, Domain: "db"})
}

func TestHistoryKeepsFailures(t *testing.T) {
	c := newBusyCluster(t, NewRunID("run"))
	c.failOver(false)
	if since := c.EventsSince(); !since.IsZero() || len(c.History()) != len(c.Events) {
		t.Errorf("got %d events since %v, want all %d once", len(c.History()), since, len(c.Events))
	}
	for range eventsKept + 10 {
		c.failOver(true)
	}
	history := c.HistoryAfter(0)
	if first := history[0]; first.Kind != FailOver || !first.HostDown {
		t.Errorf("got %+v as the oldest event, want the failure", first)
	}
	if len(history) > 3*eventsKept {
		t.Errorf("got %d events, want at most %d", len(history), 3*eventsKept)
	}
	if got, want := c.EventsSince(), c.Events[0].Time; !got.Equal(want) {
		t.Errorf("got routine events since %v, want %v", got, want)
	}
	if got := c.HistoryAfter(history[0].Index); !slices.Equal(got, history[1:]) {
		t.Errorf("got %d events after the oldest, want %d", len(got), len(history)-1)
	}
}

// TestHistoryWithOlderNodes checks that the state stays what the previous release computes from the same log.
func TestHistoryWithOlderNodes(t *testing.T) {
	c := newBusyCluster(t, "run/4")
	c.failOver(false)
	c.failOver(true)
	if len(c.Failures)+len(c.Moves) > 0 {
		t.Errorf("got %v and %v, want no long-term history", c.Failures, c.Moves)
	}
}

// TestEventsAfter checks that a caller learns when the requested events have been discarded.
func TestEventsAfter(t *testing.T) {
	var s State
	for i := range uint64(eventsKept + 5) {
		s.Events = appended(s.Events, Event{Index: 10 + i})
	}
	for index, want := range map[uint64]struct {
		n   int
		all bool
	}{3: {eventsKept, false}, 14: {eventsKept, false}, 15: {eventsKept - 1, true}, 400: {0, true}} {
		if list, all := s.EventsAfter(index); len(list) != want.n || all != want.all {
			t.Errorf("after %d: %d events, all: %t; want %+v", index, len(list), all, want)
		}
	}
}
