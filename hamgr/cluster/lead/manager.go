// Package lead has the rules of a manager: when it stands for election, whom it grants leases while it leads, what it
// proposes, and when it lets another manager lead.
//
// There is no clock, network or goroutine here. Package cluster runs these rules on Raft, and test/sim in simulated time.
package lead

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// failoversAtOnce caps one round, othersAtOnce the rest of it, so that a round is over in time to look
	// again. The guests of one host are decided on together: a round takes longer once the first of them are
	// being restored.
	failoversAtOnce = 32
	othersAtOnce    = 16
	// refusedPause is for how long a domain is left alone after a refused decision.
	refusedPause = time.Second
)

// Raft is this node's part in the managers' agreement. Each answer is of the moment of the call.
type Raft interface {
	State() *core.State          // the newest here; not for writing
	CaughtUp(s *core.State) bool // s is not older than this process's registration
	Term() uint64
	IsLeader() bool
	LeaderName() string // empty while none is known
	Changing() bool     // a change of the managers is under way
}

// Sight is what a manager needs to see of the other nodes; a detector.Detector has it.
type Sight interface {
	Suspected(peer string, voters []string) (bool, string)
	HostSilence(peer string) time.Duration
	SinceHeartbeat(peer string) time.Duration
	Status() map[string]detector.PeerStatus
	MemoryFree() map[string]uint64 // for core.View
	SelfIsolated() bool
}

// Actions are what follows from the rules.
type Actions interface {
	Stand()              // for election, at once
	Confirm(term uint64) // calls Manager.Confirmed when all that earlier leaders had committed is applied here
	Decide()             // proposes what core.Decide says, by Manager.View and Manager.Due
	HandOver(to string)  // the leadership
}

// Config is what does not change while a Manager lives.
type Config struct {
	Node           string
	LeaseWait      time.Duration // package lease's W
	ReadyWithin    time.Duration // for how long a hamgr that was started again may take to register
	ReplaceAfter   time.Duration // how long a manager must be silent until another host may vote in its place
	CandidateDelay time.Duration // between two managers that stand for election: more than one takes
	EmptyLog       bool          // there was no log before this process
}

// Manager is one node that has a vote, or may get one. Step is for one goroutine, the other methods are for any.
type Manager struct {
	Config
	raft     Raft
	election election
	yield    yield

	mu         sync.Mutex // guards what follows
	leadership leadership
	paused     map[string]time.Time // domains, until when no decision on them is proposed
}

// New makes a Manager.
func New(c Config, r Raft) *Manager {
	return &Manager{Config: c, raft: r, paused: map[string]time.Time{}}
}

// Step is one round, whether this node leads or not.
func (m *Manager) Step(sight Sight, now time.Time, do Actions) {
	status := sight.Status()
	if !m.raft.IsLeader() {
		if m.missesLeader(sight, status, now) {
			do.Stand()
		}
		return
	}
	m.election = election{}
	if term, began := m.noteLeadership(now); began {
		m.yield.betterSince = time.Time{}
		do.Confirm(term)
	}
	if m.leaving() { // the next leader moves the guests
		m.yieldLeadership(status, now, do)
	}
	if m.raft.IsLeader() && !sight.SelfIsolated() {
		m.noteUnregistered(status, now)
		do.Decide()
		m.yieldLeadership(status, now, do)
	}
}

// Due are those of the commands that are to be proposed in this round. Questions (core.Ask) are not proposed, and all pass.
func (m *Manager) Due(commands []core.Command, now time.Time) []core.Command {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.paused, func(_ string, until time.Time) bool { return now.After(until) })
	budget := map[bool]int{true: failoversAtOnce, false: othersAtOnce}
	return slices.DeleteFunc(commands, func(c core.Command) bool {
		if c.Kind == core.Ask {
			return false
		}
		if _, paused := m.paused[c.Domain]; paused || VoteChange(c) && m.raft.Changing() {
			return true
		}
		budget[c.Kind == core.FailOver]--
		return budget[c.Kind == core.FailOver] < 0
	})
}

// VoteChange says that a command is not for core.Apply: Raft changes who votes.
func VoteChange(c core.Command) bool {
	return c.Kind == core.ManagerAdded || c.Kind == core.ManagerRemoved
}

// NotDone notes that a decision on a domain was not carried out.
func (m *Manager) NotDone(domain string, refused bool, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.paused[domain] = now; refused {
		m.paused[domain] = now.Add(refusedPause)
	}
}

// leadership is what a manager notes while it leads: for leases (package lease), whom it grants
// them, and from whom it may take guests that no held output fences.
type leadership struct {
	term     uint64
	begun    bool   // this node has noticed that it leads
	ready    bool   // all that earlier leaders had committed is applied here
	managed  uint64 // core.State.ManagersIndex: of the managers with which it leads
	since    time.Time
	pending  map[string]int // nodes with failovers proposed, of unknown outcome
	withheld map[string]bool

	unregistered map[string]time.Time // see noteUnregistered
}

// Voter is for the detector: what this node may say about leases at this moment. Only a manager tells others its term. A node
// that was started without its log knows that it is one only once it has caught up (package lease, R2).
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

// presentLocked is about the present term. Commands may be proposed before this node has noticed that it leads.
func (m *Manager) presentLocked() *leadership {
	if term := m.raft.Term(); m.leadership.term != term {
		m.leadership = leadership{term: term, managed: m.leadership.managed}
	}
	return &m.leadership
}

// noteLeadership keeps since when this node leads, and with which managers. The node grants
// leases once it has applied what earlier leaders had committed (package lease, case t > u of
// the proof): began says that this is to be confirmed for the term.
func (m *Manager) noteLeadership(now time.Time) (term uint64, began bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.presentLocked()
	if managed := m.raft.State().ManagersIndex; managed != l.managed {
		l.managed, l.since = managed, now
	}
	if !m.raft.IsLeader() || l.begun {
		return l.term, false
	}
	l.begun, l.since = true, now
	return l.term, true
}

// Confirmed says that all is applied here that was committed before a term in which this node leads.
func (m *Manager) Confirmed(term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leadership.ready = m.leadership.ready || m.leadership.term == term
}

// leaseExpired says that a node has no lease, and gets none while its failover is pending: this
// node has led for LeaseWait with the present managers, and has not heard the other for as long.
func (m *Manager) leaseExpired(sight Sight, node string, now time.Time) bool {
	unheard := m.unheard(sight, node)
	m.mu.Lock()
	defer m.mu.Unlock()
	l := &m.leadership
	leads := l.ready && l.term == m.raft.Term() && l.managed == m.raft.State().ManagersIndex
	return leads && now.Sub(l.since) >= m.LeaseWait && unheard >= m.LeaseWait
}

// StillExpired says that a decision for which a lease had to be over can be proposed. Its host may have been heard since, and may
// have got a grant: the caller withholds that first.
func (m *Manager) StillExpired(sight Sight, c core.Command, now time.Time) bool {
	return !c.CannotEmit || m.leaseExpired(sight, m.raft.State().Protections[c.Domain].Primary, now)
}

// WithholdLease keeps the primary of c's guest without a lease of this leader's from before c is proposed until its outcome
// is known. The caller says so with settle. A command that Raft did not accept has a known outcome, too.
func (m *Manager) WithholdLease(c core.Command) (settle func(known bool)) {
	p, ok := m.raft.State().Protections[c.Domain]
	if !ok || !c.Kind.NewOwner() {
		return func(bool) {}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.presentLocked()
	l.count(p.Primary, 1)
	term := l.term
	return func(known bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if known && m.leadership.term == term {
			m.leadership.count(p.Primary, -1)
		}
	}
}

// count makes a new map: the old one may be with a reader.
func (l *leadership) count(node string, n int) {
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

// View is what this node would decide by at this moment if it leads. Which hosts can take a guest is not in it.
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
		Unheard:      func(node string) time.Duration { return m.unheard(sight, node) },
		Gone:         func(node string) bool { return m.unheard(sight, node) >= m.ReplaceAfter },
		LeaseExpired: func(node string) bool { return m.leaseExpired(sight, node, now) },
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

// removed says that a node is none of the cluster any more. Guests can still be said to be there if it was gone for
// good (Cluster.Recover).
func (m *Manager) removed(node string) bool {
	_, known := m.raft.State().Nodes[node]
	return !known
}

// unheard is for how long no heartbeat of a node has come. Nobody listens for those of one that was removed.
func (m *Manager) unheard(sight Sight, node string) time.Duration {
	if m.removed(node) {
		return core.LostAfter
	}
	return sight.SinceHeartbeat(node)
}

// processGone says that the process that n registered last runs no more, by what is seen of it.
func processGone(n core.Node, seen detector.PeerStatus) bool {
	return seen.Refused || seen.State == detector.Alive && another(n, seen)
}

// another says that a hamgr was heard last which is not the one that n registered.
func another(n core.Node, seen detector.PeerStatus) bool {
	return seen.Started != 0 && n.Started != 0 && seen.Started != n.Started
}

// noteUnregistered keeps since when this node, as the leader, hears a hamgr of another process than the one that a node has
// registered. It may wait for its libvirt, and be started again and again. Its heartbeats say that it lives, and nobody
// looks after the guests of its host.
func (m *Manager) noteUnregistered(status map[string]detector.PeerStatus, now time.Time) {
	s, since := m.raft.State(), map[string]time.Time{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, n := range s.Nodes {
		if name == m.Node && !m.raft.CaughtUp(s) || another(n, status[name]) {
			since[name] = now
			if before, known := m.leadership.unregistered[name]; known {
				since[name] = before
			}
		}
	}
	m.leadership.unregistered = since
}

// overdue says that the hamgr of a node should have registered by now, and why the node is given up.
func (m *Manager) overdue(node string, now time.Time) (bool, string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	since, ok := m.leadership.unregistered[node]
	if !ok || m.leadership.term != m.raft.Term() || !m.raft.IsLeader() || now.Sub(since) < m.ReadyWithin {
		return false, ""
	}
	return true, fmt.Sprintf("hamgr on %s was started again %v ago and is not ready yet, see its log there", node, now.Sub(since).Round(time.Second))
}
