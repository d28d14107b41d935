package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// A manager cannot write its log, and borrows the decision that the guest runs on without its replica there. The
// other managers are then lost for good, the disk works again, and an operator recovers the cluster.
func TestRecoveryKeepsBorrowedDecisions(t *testing.T) {
	for name, breaks := range map[string]bool{"borrowed": true, "control: stored": false} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, quick)
			l.start("h1", "h2", "h3")
			l.register("h1", "h2", "h3")
			l.settled()
			leader, _ := l.leader()
			survivor, other := othersThan(leader)[0], othersThan(leader)[1]
			c := l.hosts[survivor]
			l.protect("g1", leader, survivor)
			l.must(core.Command{Kind: core.Synced, Domain: "g1", Generation: 1})
			l.sees(survivor, "the replica", has("g1", core.Protected, 1))

			repair := func() {}
			if breaks {
				repair = breakLog(t, c.store.wal)
			}
			l.must(core.Command{Kind: core.GoSolo, Domain: "g1", Generation: 1})
			l.sees(survivor, "the end of the replica", has("g1", core.Solo, 2))
			l.stop(leader)
			l.stop(other)
			repair()

			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			check.Must(t, c.Recover(ctx, []string{leader, other}, "asked"))
			if p := c.machine.logged.Load().Protections["g1"]; p.Generation < 2 {
				t.Errorf("got g1 %s in generation %d, so its outdated replica counts as complete", p.Phase, p.Generation)
			}

			l.stop(survivor)
			stored, err := ReadState(c.cfg.Dir)
			if stored.Protections["g1"].Generation < 2 || len(stored.Managers) != 1 {
				t.Errorf("got %s (%v) from the disk, want the borrowed decision and one manager", describe(stored), err)
			}
		})
	}
}

// The decision stands for one that the lost managers have committed, and that only the other survivor has borrowed.
func TestRecoveryKeepsDecisionsThatAnotherNodeBorrowed(t *testing.T) {
	l := newLab(t, quick)
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	l.settled()
	l.protect("g1", "h1", "h2")
	name, c := l.leader()
	borrower, gone := l.hosts[othersThan(name)[0]], othersThan(name)[1]
	l.stop(gone)
	newer := c.State()
	check.Must(t, core.Apply(&newer, newer.Index+100, core.Command{Kind: core.GoSolo, Domain: "g1", Generation: 1}))
	newer.Managers = nil
	borrower.machine.borrow(&newer)

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	check.Must(t, c.Recover(ctx, []string{gone}, "asked"))
	l.until("both logs have the decision", func() bool {
		s := borrower.machine.logged.Load()
		return s.Protections["g1"].Generation > 1 && len(s.Managers) == 2 && !borrower.machine.isAheadOfLog()
	})
}

func TestLeaderProposesNothingUntilItsLogHasTheBorrowedState(t *testing.T) {
	l := newLab(t, quick)
	l.start("h1", "h2", "h3")
	l.register("h1", "h2", "h3")
	_, c := l.leader()
	newer := c.State()
	newer.Index += 100
	c.machine.borrow(&newer)
	if err := c.Propose(t.Context(), core.Command{Kind: core.Drain, Node: &core.Node{Name: "h1"}}); !errors.Is(err, ErrNotLeader) {
		t.Errorf("got %v, want %v", err, ErrNotLeader)
	}
}
