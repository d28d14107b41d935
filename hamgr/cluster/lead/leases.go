package lead

import (
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/core"
)

// leadership is the leader's state for one term. It determines which hosts are granted leases (package lease), and when
// a guest whose output is not buffered may be taken away from its host.
type leadership struct {
	term          uint64
	begun         bool            // Step has seen this node as the leader
	ready         bool            // all entries that earlier leaders committed are applied locally
	managersIndex uint64          // core.State.ManagersIndex of the current managers
	since         time.Time       // since when this node has led those managers
	pending       map[string]int  // by node, the proposed failovers whose outcome is unknown
	withheld      map[string]bool // the nodes with pending failovers, which get no lease

	unregistered map[string]time.Time // see noteUnregistered
}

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

// currentTermLocked returns the state for the current term, and resets it if the term has changed. Commands can be
// proposed before Step has noticed the new term.
func (m *Manager) currentTermLocked() *leadership {
	if term := m.raft.Term(); m.leadership.term != term {
		m.leadership = leadership{term: term, managersIndex: m.leadership.managersIndex}
	}
	return &m.leadership
}

// noteLeadership records since when this node has led the current managers. began is true once per term, and asks the
// caller to confirm the term: a leader grants leases only after it has applied what earlier leaders committed (package
// lease, case t > u of the proof).
func (m *Manager) noteLeadership(now time.Time) (term uint64, began bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.currentTermLocked()
	if managed := m.raft.State().ManagersIndex; managed != l.managersIndex {
		l.managersIndex, l.since = managed, now
	}
	if !m.raft.IsLeader() || l.begun {
		return l.term, false
	}
	l.begun, l.since = true, now
	return l.term, true
}

// Confirmed records that this node, as the leader of term, has applied all entries committed in earlier terms.
func (m *Manager) Confirmed(term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leadership.ready = m.leadership.ready || m.leadership.term == term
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
	return !c.CannotEmit || m.leaseExpired(sight, m.raft.State().Protections[c.Domain].Primary, now)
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
