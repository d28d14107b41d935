package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func othersThan(name string) []string {
	return slices.DeleteFunc([]string{"h1", "h2", "h3"}, func(other string) bool { return other == name })
}

func TestLeaderOutlivesItsDisk(t *testing.T) {
	l := newLab(t, nil)
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	l.settled()
	name, broken := l.leader()
	repair := breakLog(t, broken.store.wal)

	l.protect("g1", "h1", "h2")
	l.sees(name, "a decision of the next leader", has("g1", core.Syncing, 1))
	if stored, known := broken.raft.LastIndex(), broken.State().Index; stored >= known || broken.LogFault() == nil {
		t.Fatalf("got %d of %d entries and the fault %v, want fewer and a fault", stored, known, broken.LogFault())
	}

	next, leader := l.leader()
	l.until("the fault is known", func() bool {
		return leader.Abstains(name) && broken.Abstains(name) && broken.LogStatus().Unwritable
	})
	third := slices.DeleteFunc(othersThan(name), func(other string) bool { return other == next })[0]
	l.stop(third)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := leader.LatestState(ctx); err == nil {
		t.Fatal("got a commit with the help of a node without a disk, want none")
	}

	if leader.Abstains(third) || leader.Abstains(next) {
		t.Error("got an abstention of a node whose disk works, want none")
	}

	repair()
	l.protect("g2", "h1", "h2")
	l.until("the fault ends", func() bool { return broken.LogFault() == nil && !broken.machine.isAheadOfLog() })
	l.until("the leader knows", func() bool { return !leader.Abstains(name) })
	l.stop(name)
	stored, err := ReadState(broken.cfg.Dir)
	if len(stored.Protections) != 2 {
		t.Errorf("got %s (%v) from the repaired log, want both guests", describe(stored), err)
	}
}

func TestBorrowedStateNeverGoesBackwards(t *testing.T) {
	m := newMachine(nil)
	want := func(published, logged uint64) {
		t.Helper()
		saved, err := m.Snapshot()
		check.Must(t, err)
		got := [...]any{m.state.Load().Index, saved.(snapshot).state.Index, m.isAheadOfLog()}
		if want := [...]any{published, logged, published > logged}; got != want {
			t.Errorf("got %v as the state, the snapshot and whether it is ahead, want %v", got, want)
		}
	}

	m.borrow(&core.State{Index: 5, GenerationFloor: 9})
	m.borrow(&core.State{Index: 4})
	want(5, 0)
	m.Apply(&raft.Log{Index: 3, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{})})
	want(5, 3)
	m.Apply(&raft.Log{Index: 5, Data: []byte("{}")})
	want(5, 5)
	if got := m.state.Load().GenerationFloor; got != 0 {
		t.Errorf("got the borrowed floor %d, want the state that the log has produced", got)
	}
}

// A manager whose disk dies as it is offered the leadership raises its term only in memory, and may tell nobody.
func TestManagerWithAnUnsavedTermStillFollows(t *testing.T) {
	l := newLab(t, nil)
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	l.settled()
	name, leader := l.leader()
	follower := othersThan(name)[0]
	broken := l.hosts[follower]
	breakLog(t, broken.store.wal)
	l.protect("g1", "h1", "h2")
	l.until("the log fails", func() bool { return broken.LogFault() != nil })

	// This heartbeat has the same effect, whatever the order in which an election would ask the others.
	id, addr := raft.ServerID(follower), raft.ServerAddress(address(follower))
	heartbeat := raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(addr)}, Term: 1000,
	}
	l.until("it knows no leader", func() bool {
		_ = leader.transport.NetworkTransport.AppendEntries(id, addr, &heartbeat, new(raft.AppendEntriesResponse))
		known, _ := broken.Leader()
		return known == "" && broken.raft.CurrentTerm() >= heartbeat.Term
	})

	l.answer(name, nil)
	l.protect("g2", "h1", "h2")
	l.sees(follower, "the next decision", has("g2", core.Syncing, 1))
	l.answer(othersThan(name)[1], nil)
	if broken.borrowState() == nil {
		t.Error("got no error although no node answers, want one")
	}
}

func TestBorrowingLastsUntilTheRepairedLogHasCaughtUp(t *testing.T) {
	c := &Cluster{store: &store{wal: new(watchedLog)}, machine: newMachine(nil)}
	c.machine.borrow(&core.State{Index: 5})
	for _, logged := range []uint64{4, 5} {
		c.machine.publish(&core.State{Index: logged})
		if got := c.mustBorrow(); got != (logged < 5) {
			t.Errorf("with %d of 5 entries: got borrowing: %t", logged, got)
		}
	}
}
