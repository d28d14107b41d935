package lead

import (
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// missedAfter is longer than the managers normally need to agree that a host has failed.
const missedAfter = time.Second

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
		Absent:       func(node string) time.Duration { return m.absentFor(sight, node, voters, now) },
		Unconfirmed:  func(p core.Protection) time.Duration { return m.unconfirmedFor(p, now) },
		Gone:         func(node string) bool { return m.sinceHeartbeat(sight, node) >= m.ReplaceAfter },
		LeaseExpired: func(node string) bool { return m.leaseExpired(sight, node, now) },
		RebootIn:     func(node string) time.Duration { return m.rebootIn(sight, node, voters, now) },
		Alive:        []string{m.Node},
		MemoryFree:   sight.MemoryFree(),
		Veto:         m.reasons.veto,
		Missed: func(node string) bool {
			peer := status[node]
			return (peer.Suspect || peer.Refused) && sight.SinceHeartbeat(node) >= missedAfter
		},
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

// rebootIn returns how much longer a node has to return. RebootDelay covers a brief network outage. If only the daemon
// is missing, the guests still run, and keep their memory for as long as any other guest that is cut off.
func (m *Manager) rebootIn(sight Sight, node string, voters []string, now time.Time) time.Duration {
	if m.removed(node) || m.RebootDelay == 0 {
		return 0
	}
	patience, hostIsUp := max(core.RebootPatience, m.RebootDelay), sight.HostSilence(node) == 0
	if waited, overdue := m.unregisteredFor(node, now); overdue && hostIsUp {
		return max(0, patience-waited)
	}
	peer, delay := sight.Status()[node], m.RebootDelay
	if hostIsUp && peer.Refused {
		return max(0, patience-sight.SinceHeartbeat(node))
	}
	if peer.State == detector.Alive && peer.Started != 0 && now.Sub(peer.Since) < missedAfter {
		delay = patience // Its daemon is back, and the other managers have not said so yet.
	}
	if timer, ok := sight.(suspicionTimer); ok {
		return max(0, delay-timer.SuspectedFor(node, voters))
	}
	return max(0, m.RebootDelay-sight.SinceHeartbeat(node))
}

// absentFor implements core.View.Absent.
func (m *Manager) absentFor(sight Sight, node string, voters []string, now time.Time) time.Duration {
	absent, _ := m.unregisteredFor(node, now)
	if timer, ok := sight.(suspicionTimer); ok {
		absent = max(absent, timer.SuspectedFor(node, voters))
	}
	return max(absent, m.sinceHeartbeat(sight, node))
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
