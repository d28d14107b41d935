// Package lead contains a manager's logic: when it starts an election, which hosts it grants leases as the leader,
// which decisions it proposes, and when it transfers the leadership.
//
// A failover that core.Decide wants can still be stopped here: by Step if the leader is isolated, by StillExpired, and
// by Admit. reasons.go logs why, together with the reasons of core.Decide.
//
// The package uses no clock, network or goroutine. Package cluster runs it on Raft, and test/sim in simulated time.
package lead

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Raft is a Manager's view of the local Raft node. Every method returns the current value.
type Raft interface {
	State() *core.State          // the latest applied state; read-only
	CaughtUp(s *core.State) bool // whether s contains this process's registration
	Term() uint64
	IsLeader() bool
	LeaderName() string // empty if no leader is known
	Changing() bool     // whether a membership change is in progress
}

// Sight is a Manager's view of the other nodes' health. detector.Detector implements it.
type Sight interface {
	Suspected(peer string, voters []string) (bool, string)
	HostSilence(peer string) time.Duration
	SinceHeartbeat(peer string) time.Duration
	Status() map[string]detector.PeerStatus
	MemoryFree() map[string]uint64 // for core.View
	SelfIsolated() bool
}

// Actions are the effects that Step asks its caller to carry out.
type Actions interface {
	// Stand starts an election immediately.
	Stand()
	// Confirm calls Manager.Confirmed once all entries that earlier leaders committed have been applied locally.
	Confirm(term uint64)
	// Decide runs Manager.Agenda on Manager.View, and proposes the commands that Manager.Due lets through.
	Decide()
	// HandOver transfers the leadership.
	HandOver(to string)
}

// Config holds the fixed settings of a Manager.
type Config struct {
	Node           string
	LeaseWait      time.Duration // the waiting time W of package lease
	ReadyWithin    time.Duration // how long a restarted daemon may take to register
	ReplaceAfter   time.Duration // how long a manager must be unreachable before another host gets its vote
	CandidateDelay time.Duration // the delay between two candidates; longer than an election takes
	EmptyLog       bool          // this process started without a Raft log
	RebootDelay    time.Duration // how long a host must have been suspected before its guests are booted elsewhere
	Logger         *slog.Logger  // receives the reasons why the leader does not act; may be nil
}

// Manager holds the state of a node that is a voter or may become one. Only one goroutine may call Step. The other
// methods are safe for concurrent use.
type Manager struct {
	Config
	raft     Raft
	election election
	yield    yield
	reasons  reasons
	census   atomic.Pointer[census]

	mu         sync.Mutex // guards the fields below
	leadership leadership
	paused     map[string]time.Time // by guest, the time until which no decision is proposed
}

// New returns a Manager.
func New(c Config, r Raft) *Manager {
	return &Manager{Config: c, raft: r, paused: map[string]time.Time{}, reasons: reasons{of: map[subject]*reason{}}}
}

// Step runs one round. Call it periodically on leaders and followers alike.
func (m *Manager) Step(sight Sight, now time.Time, do Actions) {
	m.reasons.expire(now)
	status := sight.Status()
	if !m.raft.IsLeader() {
		if m.shouldStand(sight, status, now) {
			do.Stand()
		}
		return
	}
	m.election = election{}
	if term, began := m.noteLeadership(now); began {
		m.yield.betterSince = time.Time{}
		do.Confirm(term)
	}
	if m.leaving() { // let the next leader move this host's guests
		m.yieldLeadership(sight, status, now, do)
	}
	switch {
	case !m.raft.IsLeader():
	case sight.SelfIsolated():
		m.noteIsolation(now)
	default:
		m.noteUnregistered(status, now)
		m.noteUnconfirmed(now)
		do.Decide()
		m.yieldLeadership(sight, status, now, do)
	}
}
