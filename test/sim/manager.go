package sim

import (
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/hamgr/cluster/lead"
	"github.com/hamgr/hamgr/hamgr/core"
)

// manager runs the rules of package lead on the simulated Raft, as hamgr/cluster lead.go does on a real one.
type manager struct {
	*lead.Manager
	p *process

	changing bool // a change of the managers is under way

	rounds uint32
	open   int       // proposals of the last round that are not settled
	until  time.Time // when that ends in any case
	token  uint32    // of the next round's timer
	soon   bool      // it is due at once
}

func newManager(p *process) *manager {
	m := &manager{p: p}
	c := lead.Config{Node: p.name, LeaseWait: suspectAfter, ReadyWithin: grace, ReplaceAfter: replaceAfter, CandidateDelay: electionPause}
	if p.w.mutant == TakeoverWithoutWait {
		c.LeaseWait = 0
	}
	c.RebootDelay = rebootDelay
	m.Manager = lead.New(c, m)
	return m
}

// What package lead asks of Raft.

func (m *manager) State() *core.State        { return &m.p.raft.state.s }
func (m *manager) CaughtUp(*core.State) bool { return m.p.caughtUp }
func (m *manager) Term() uint64              { return m.p.disk.term }
func (m *manager) IsLeader() bool            { return m.p.raft.role == leading }
func (m *manager) Changing() bool            { return m.changing }

func (m *manager) LeaderName() string {
	if m.p.raft.leader < 0 {
		return ""
	}
	return names[m.p.raft.leader]
}

// sight is what detector.Detector makes of a judge.Table.
type sight struct{ p *process }

func (s sight) Suspected(peer string, voters []string) (bool, string) {
	return s.p.table.Suspected(peer, voters, s.p.clock())
}
func (s sight) HostSilence(peer string) time.Duration {
	return s.p.table.HostSilence(peer, s.p.clock())
}
func (s sight) SinceHeartbeat(peer string) time.Duration {
	return s.p.table.SinceHeartbeat(peer, s.p.clock())
}
func (s sight) Status() map[string]judge.PeerStatus { return s.p.table.Status() }
func (s sight) MemoryFree() map[string]uint64       { return nil }
func (s sight) SelfIsolated() bool                  { return s.p.table.Isolated() }

// voter is the manager's part in leases, or what a mutant makes of it.
func (m *manager) voter() detector.Voter {
	v := m.Voter()
	switch m.p.w.mutant {
	case GrantsOfFormerManagers:
		v.Index = m.p.raft.state.s.OwnersIndex
	case GrantsDuringTakeover:
		v.Withheld = nil
	case FormerManagers:
		v.Term = m.Term()
	}
	return v
}

// poke has the leader's next round happen at once: something changed.
func (m *manager) poke() {
	if !m.soon && m.IsLeader() {
		m.soon = true
		m.p.soon(m.next())
	}
}

// next is the round after this one, unless another one comes before.
func (m *manager) next() func() {
	m.token++
	token := m.token
	return func() {
		if token == m.token {
			m.round()
		}
	}
}

func (m *manager) round() {
	m.soon = false
	if !m.IsLeader() {
		return
	}
	m.p.timer(decideEvery, m.next())
	if m.open == 0 || !m.p.clock().Before(m.until) {
		m.step()
	}
}

func (m *manager) step() {
	now := m.p.clock()
	if m.p.w.mutant == TakeoverWhenElected {
		now = now.Add(-suspectAfter)
	}
	m.Step(sight{m.p}, now, m)
}

// What follows from the rules.

// Stand has Raft name itself the leader's successor.
func (m *manager) Stand() {
	m.p.w.after(0, event{kind: rpcGot, to: uint8(m.p.id), inc: m.p.inc, msg: &rpc{kind: timeoutNow, term: m.Term()}})
}

// Confirm is Raft's Barrier.
func (m *manager) Confirm(term uint64) {
	m.p.raft.submit(&order{}, func(o outcome) {
		if o == taken {
			m.Confirmed(term)
		}
	})
}

// HandOver has another manager lead.
func (m *manager) HandOver(to string) { m.p.raft.handOver(hostOf(to)) }

// Decide proposes what is to be done now.
func (m *manager) Decide() {
	now := m.p.clock()
	m.rounds, m.open, m.until = m.rounds+1, 0, now.Add(tryTimeout)
	v := m.View(sight{m.p}, now)
	v.Now = m.p.wallClock()
	for _, c := range m.Due(core.Decide(m.p.w.asLeaderSees(*m.State(), v.Now), v), now) {
		m.decided(c, m.rounds)
	}
}

// decided mirrors leader.propose.
func (m *manager) decided(c core.Command, round uint32) {
	if lead.VoteChange(c) {
		m.changeVote(c)
		return
	}
	settle := m.WithholdLease(c)
	if !m.StillExpired(sight{m.p}, c, m.p.clock()) {
		settle(true)
		return
	}
	m.open++
	m.propose(c, func(o outcome) {
		settle(true)
		if round == m.rounds {
			m.open--
		}
		if o != taken {
			m.NotDone(c.Domain, o == refused, m.p.clock())
		}
	})
}

// propose mirrors Cluster.Propose.
func (m *manager) propose(c core.Command, done func(outcome)) {
	if c.Kind == core.ManagerAdded || c.Kind == core.ManagerRemoved {
		m.changeManagers(c, done)
		return
	}
	if c.Time.IsZero() {
		c.Time = m.p.wallClock()
	}
	settle := m.WithholdLease(c)
	m.p.raft.submit(&order{Command: c}, func(o outcome) {
		settle(o != unknown)
		done(o)
	})
}

func (s sight) SuspectedFor(peer string, voters []string) time.Duration {
	return s.p.table.SuspectedFor(peer, voters)
}
