package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/internal/wait"
)

// Raft applies only the entries that it has stored. A node that cannot store any would never learn that its guests are
// to move, and would lose its lease at the next change of an owner. It therefore borrows the leader's state.
//
// That state is committed, so it is one that the log would have produced, and leases depend only on its index (package
// lease, R3). Raft never sees it: nothing is acknowledged, and snapshots contain only what the log has produced. A
// restart forgets it, but a new process acts on no state that is older than its own registration. Only Recover
// stores it (adopt.go).

const (
	// borrowTimeout bounds one request for the leader's state.
	borrowTimeout = 10 * time.Second
	// borrowPause is the time between two requests, and between two checks that the leader is still the same.
	borrowPause = 20 * time.Millisecond
)

// borrowStates keeps the state current while the log cannot do so, until the cluster is closed.
func (c *Cluster) borrowStates() {
	var throttle logs.Throttle
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.store.wal.failed:
		}

		for c.mustBorrow() {
			if err := c.borrowState(); err != nil && throttle.Allow("borrow") {
				c.log.Warn("this node can neither store the Raft log nor follow the leader without it", "err", err)
			}
			if wait.Sleep(c.ctx, borrowPause) != nil {
				return
			}
		}
	}
}

// mustBorrow reports whether the log cannot keep the state current. A repaired log first has to catch up.
func (c *Cluster) mustBorrow() bool {
	log := c.store.wal
	return log.fault() != nil || log.waitsFor(&log.slow) || c.machine.isAheadOfLog()
}

// borrowState asks the leader once for a newer state. It does not wait for a leader that has been replaced.
//
// A node that knows no other leader asks all nodes, and takes the first answer. It may be rejecting the leader's
// heartbeats because of a term that it could not store.
func (c *Cluster) borrowState() error {
	if c.cfg.StateAfter == nil {
		return nil
	}
	leader, addr := c.Leader()
	lenders := map[string]string{leader: addr}
	if leader == "" || leader == c.cfg.Node {
		lenders = c.Known()
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(c.ctx, borrowTimeout)
	defer cancel()
	wg.Go(func() {
		defer cancel()
		_ = wait.Until(ctx, borrowPause, func() bool {
			now, _ := c.Leader()
			return now != leader
		})
	})

	results := make(chan error, len(lenders))
	for name, addr := range lenders {
		wg.Go(func() { results <- c.borrowFrom(ctx, name, addr) })
	}
	var failures error
	for range lenders {
		err := <-results
		if err == nil || errors.Is(err, context.Canceled) { // A change of the leader is no failure.
			return nil
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

func (c *Cluster) borrowFrom(ctx context.Context, name, addr string) error {
	s, err := c.cfg.StateAfter(ctx, addr, c.machine.state.Load().Index)
	if err != nil {
		return fmt.Errorf("get the state from %s: %w", name, err)
	}
	c.machine.borrow(&s)
	return nil
}

// borrow publishes a committed state from another node, if it is newer than the published one.
func (m *machine) borrow(s *core.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.Index > m.state.Load().Index {
		m.borrowed = s.Index
		m.announceLocked(s)
	}
}

// isAheadOfLog reports whether the log has yet to reach a borrowed state.
func (m *machine) isAheadOfLog() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logged.Load().Index < m.borrowed
}
