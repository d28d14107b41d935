package lead

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// failover identifies one failover or move.
type failover struct {
	guest      string
	generation uint64
}

// noteUnconfirmed records when this leader first saw each provisional failover.
func (m *Manager) noteUnconfirmed(now time.Time) {
	provisional, since := m.censusOf(m.raft.State()).provisional, map[failover]time.Time{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range provisional {
		f := failover{p.Domain, p.Generation}
		since[f] = cmp.Or(m.leadership.unconfirmed[f], now)
	}
	m.leadership.unconfirmed = since
}

// unconfirmedFor implements core.View.Unconfirmed.
func (m *Manager) unconfirmedFor(p core.Protection, now time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return now.Sub(cmp.Or(m.currentTermLocked().unconfirmed[failover{p.Domain, p.Generation}], now))
}

// timesHandover reports whether a guest may soon have to return from a move. Another leader would start that deadline
// again, and a move is just what makes another manager the better leader. A host that is shutting down cannot wait.
func (m *Manager) timesHandover(now time.Time) bool {
	for _, p := range m.censusOf(m.raft.State()).provisional {
		if p.HandedOver && m.unconfirmedFor(p, now) < core.LostAfter {
			return !m.leaving()
		}
	}
	return false
}

// checkUnflushed refuses to end a healthy copy for one on a stalled disk. The new primary keeps asking, so the guest
// still resumes there if its former host fails meanwhile.
func (m *Manager) checkUnflushed(sight Sight, p core.Protection, now time.Time) error {
	if core.MoveAwaitsFlush(*m.raft.State(), m.View(sight, now), p) {
		return fmt.Errorf("%w: the move of %q waits until %s has flushed its disks", core.ErrWrongPhase, p.Domain, p.Primary)
	}
	return nil
}
