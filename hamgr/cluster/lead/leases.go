package lead

import (
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Voter returns what this node's heartbeats may currently say about leases. Only managers report their term. A node
// that started without a log does not know that it is a manager until it has caught up (package lease, rule R2).
func (m *Manager) Voter() detector.Voter {
	s := m.raft.State()
	if _, manager := s.Managers[m.Node]; !manager || m.EmptyLog && !m.raft.CaughtUp(s) {
		return detector.Voter{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l, out := &m.leadership, detector.Voter{Voter: lease.Voter{Term: m.raft.Term()}}
	if l.ready && l.term == out.Term && m.raft.IsLeader() {
		out.Leads, out.Index, out.Withheld = true, m.raft.State().LeaseIndex(), l.withheld
	}
	return out
}

// addPending adds n to a node's pending failovers. It replaces withheld, because a reader may hold the old map.
func (l *leadership) addPending(node string, n int) {
	if l.pending == nil {
		l.pending = map[string]int{}
	}
	l.pending[node] += n
	l.withheld = map[string]bool{}
	for name, pending := range l.pending {
		if pending > 0 {
			l.withheld[name] = true
		}
	}
}

// leaseExpired reports whether a node's lease has certainly expired. That is so if this node has led the current
// managers for LeaseWait, and has had no heartbeat from the node for as long.
func (m *Manager) leaseExpired(sight Sight, node string, now time.Time) bool {
	unheard := m.sinceHeartbeat(sight, node)
	m.mu.Lock()
	defer m.mu.Unlock()
	l := &m.leadership
	leads := l.ready && l.term == m.raft.Term() && l.managersIndex == m.raft.State().ManagersIndex
	return leads && now.Sub(l.since) >= m.LeaseWait && unheard >= m.LeaseWait
}

// StillExpired reports whether c may still be proposed. A command that relies on an expired lease may not, if the host
// has sent a heartbeat since the decision and may have got a new lease. Call WithholdLease first.
func (m *Manager) StillExpired(sight Sight, c core.Command, now time.Time) bool {
	primary := m.raft.State().Protections[c.Domain].Primary
	if !c.CannotEmit || m.leaseExpired(sight, primary, now) {
		return true
	}
	m.noteVeto(c, core.Wait{Code: core.WaitLease, Host: primary, Why: primary + " may have renewed its lease"}, now)
	return false
}

// WithholdLease stops this leader from granting leases to the primary of c's guest, if c gives the guest a new owner.
// Call it before proposing c, and call settle afterwards with whether the outcome is known. A rejection by Raft is a
// known outcome. After an unknown one, leases are withheld for the rest of the term.
func (m *Manager) WithholdLease(c core.Command) (settle func(known bool)) {
	p, ok := m.raft.State().Protections[c.Domain]
	if !ok || !c.Kind.NewOwner() {
		return func(bool) {}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.currentTermLocked()
	l.addPending(p.Primary, 1)
	term := l.term
	return func(known bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if known && m.leadership.term == term {
			m.leadership.addPending(p.Primary, -1)
		}
	}
}
