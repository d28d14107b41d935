package cluster

import (
	"context"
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
// restart forgets it, but a new process acts on no state that is older than its own registration.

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

		for c.LogFault() != nil || c.machine.isAheadOfLog() {
			if err := c.borrowState(); err != nil && throttle.Allow("borrow") {
				c.log.Warn("this node can neither store the Raft log nor follow the leader without it", "err", err)
			}
			if wait.Sleep(c.ctx, borrowPause) != nil {
				return
			}
		}
	}
}

// borrowState asks the leader once for a newer state. It does not wait for a leader that has been replaced.
func (c *Cluster) borrowState() error {
	leader, addr := c.Leader()
	if leader == "" || leader == c.cfg.Node || c.cfg.StateAfter == nil {
		return nil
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

	s, err := c.cfg.StateAfter(ctx, addr, c.machine.state.Load().Index)
	if err != nil {
		return fmt.Errorf("get the state from %s: %w", leader, err)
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
