package lead

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// View returns the input for core.Decide as this node sees it now. The caller adds which hosts can take each guest.
func (m *Manager) View(sight Sight, now time.Time) core.View {
	s, status := m.raft.State(), sight.Status()
	voters := s.Voters()
	v := core.View{
		Now: now, Self: m.Node, Isolated: sight.SelfIsolated(),
		Dead: func(node string) (bool, string) {
			if m.removed(node) {
				return true, node + " was removed from the cluster"
			}
			if dead, cause := sight.Suspected(node, voters); dead {
				return true, cause
			}
			return m.overdue(node, now)
		},
		HostSilence: func(node string) time.Duration {
			if m.removed(node) {
				return core.LostAfter
			}
			return sight.HostSilence(node)
		},
		Unheard:      func(node string) time.Duration { return m.sinceHeartbeat(sight, node) },
		Gone:         func(node string) bool { return m.sinceHeartbeat(sight, node) >= m.ReplaceAfter },
		LeaseExpired: func(node string) bool { return m.leaseExpired(sight, node, now) },
		RebootIn:     func(node string) time.Duration { return m.rebootIn(sight, node, voters, now) },
		Alive:        []string{m.Node},
		MemoryFree:   sight.MemoryFree(),
		ProcessGone: func(node string) bool {
			s := m.raft.State()
			if node == m.Node { // restarted, and not registered yet
				return !m.raft.CaughtUp(s)
			}
			return processGone(s.Nodes[node], status[node])
		},
	}

	for name, p := range status {
		if p.State == detector.Alive && p.Started != 0 {
			v.Alive = append(v.Alive, name)
		}
	}
	return v
}

// suspicionTimer is an optional part of Sight. Unlike the time since the last heartbeat, it also covers a host that
// can send but not receive, or that only some of the managers hear.
type suspicionTimer interface {
	SuspectedFor(peer string, voters []string) time.Duration
}

var _ suspicionTimer = (*detector.Detector)(nil)

// rebootIn returns what remains of RebootDelay for a node. The delay applies only to suspicions, which a brief network
// outage can cause.
func (m *Manager) rebootIn(sight Sight, node string, voters []string, now time.Time) time.Duration {
	if overdue, _ := m.overdue(node, now); overdue || m.removed(node) {
		return 0
	}
	if timer, ok := sight.(suspicionTimer); ok {
		return max(0, m.RebootDelay-timer.SuspectedFor(node, voters))
	}
	return max(0, m.RebootDelay-sight.SinceHeartbeat(node))
}

// removed reports whether a node is no longer in the cluster. The state can still assign guests to such a node, after
// Cluster.Recover has removed it.
func (m *Manager) removed(node string) bool {
	_, known := m.raft.State().Nodes[node]
	return !known
}

// sinceHeartbeat returns the time since a node's last heartbeat. A removed node is not monitored, and counts as lost.
func (m *Manager) sinceHeartbeat(sight Sight, node string) time.Duration {
	if m.removed(node) {
		return core.LostAfter
	}
	return sight.SinceHeartbeat(node)
}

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
	m.mu.Lock()
	defer m.mu.Unlock()
	since, ok := m.leadership.unregistered[node]
	if !ok || m.leadership.term != m.raft.Term() || !m.raft.IsLeader() || now.Sub(since) < m.ReadyWithin {
		return false, ""
	}
	return true, fmt.Sprintf("hamgr on %s was started again %v ago and is not ready yet, see its log there",
		node, now.Sub(since).Round(time.Second))
}
