package lead

import "time"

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

	unregistered map[string]time.Time   // see noteUnregistered
	unconfirmed  map[failover]time.Time // see noteUnconfirmed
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

// ledFor returns how long this node has led the current managers.
func (m *Manager) ledFor(now time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.currentTermLocked(); l.begun {
		return now.Sub(l.since)
	}
	return 0
}
