package lead

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// processGone reports whether the detector has seen that the daemon which registered as n has exited.
func processGone(n core.Node, seen detector.PeerStatus) bool {
	return seen.Refused || seen.State == detector.Alive && isNewProcess(n, seen)
}

// isNewProcess reports whether the latest heartbeat came from a different daemon than the one that registered as n.
func isNewProcess(n core.Node, seen detector.PeerStatus) bool {
	return seen.Started != 0 && n.Started != 0 && seen.Started != n.Started
}

// noteUnregistered records, for each node, since when its heartbeats have come from a daemon that has not registered.
// Such a daemon may be waiting for libvirt, or restarting repeatedly. The host then looks alive, although nothing
// manages its guests.
func (m *Manager) noteUnregistered(status map[string]detector.PeerStatus, now time.Time) {
	s, since := m.raft.State(), map[string]time.Time{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, n := range s.Nodes {
		if name == m.Node && !m.raft.CaughtUp(s) || isNewProcess(n, status[name]) {
			since[name] = cmp.Or(m.leadership.unregistered[name], now)
		}
	}
	m.leadership.unregistered = since
}

// overdue reports whether a node's daemon has failed to register within ReadyWithin, and returns the cause to record.
func (m *Manager) overdue(node string, now time.Time) (bool, string) {
	waited, overdue := m.unregisteredFor(node, now)
	if !overdue {
		return false, ""
	}
	return true, fmt.Sprintf("hamgr on %s was started again %v ago and is not ready yet, see its log there",
		node, waited.Round(time.Second))
}

// unregisteredFor returns how long this leader has waited for a node's daemon, and whether that exceeds ReadyWithin.
func (m *Manager) unregisteredFor(node string, now time.Time) (waited time.Duration, overdue bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	since, ok := m.leadership.unregistered[node]
	if !ok || m.leadership.term != m.raft.Term() || !m.raft.IsLeader() {
		return 0, false
	}
	return now.Sub(since), now.Sub(since) >= m.ReadyWithin
}
