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
	until  time.Time // the deadline for those proposals
	token  uint32    // identifies the next round's timer
	soon   bool      // the next round is due immediately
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

// The following methods provide what package lead needs from Raft.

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

// sight derives from a judge.Table what detector.Detector would.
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
func (s sight) SelfIsolated() bool                  { return s.p.table.Isolated() }

func (s sight) MemoryFree() map[string]uint64 {
	if full := s.p.w.schedule.Full; full > 0 {
		return map[string]uint64{names[full-1]: 0}
	}
	return nil
}

// voter returns the manager's role in granting leases, which a mutant may alter.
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

// poke starts the leader's next round immediately, because something has changed.
func (m *manager) poke() {
	if !m.soon && m.IsLeader() {
		m.soon = true
		m.p.soon(m.next())
	}
}

// next returns a function that runs the following round, unless another round runs first.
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

// The following methods carry out the results of the rules.

// Stand makes this node campaign as the leader's successor.
func (m *manager) Stand() {
	m.p.w.after(0, event{kind: rpcGot, to: uint8(m.p.id), inc: m.p.inc, msg: &rpc{kind: timeoutNow, term: m.Term()}})
}

// Confirm models Raft's Barrier.
func (m *manager) Confirm(term uint64) {
	m.p.raft.submit(&order{}, func(o outcome) {
		if o == taken {
			m.Confirmed(term)
		}
	})
}

// HandOver transfers the leadership to another manager.
func (m *manager) HandOver(to string) { m.p.raft.handOver(hostOf(to)) }

// Decide proposes the commands that are due.
func (m *manager) Decide() {
	now := m.p.clock()
	m.rounds, m.open, m.until = m.rounds+1, 0, now.Add(tryTimeout)
	v := m.View(sight{m.p}, now)
	v.Now, v.Released = m.p.wallClock(), m.p.w.announcesRelease
	commands, _ := m.Agenda(m.p.w.asLeaderSees(m.State(), v.Now)).Decide(m.p.w.withFailbacks(v))
	for _, c := range m.Due(commands, now) {
		m.decided(m.p.w.asLeaderProposes(c), m.rounds)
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

// propose takes a command through the same two functions as Cluster.Propose.
func (m *manager) propose(c core.Command, done func(outcome)) {
	if c.Kind == core.ManagerAdded || c.Kind == core.ManagerRemoved {
		m.changeManagers(c, done)
		return
	}
	var settle func(known bool)
	c, err := m.State().LogEntry(c, m.p.wallClock())
	if err == nil {
		c, settle, err = m.Admit(sight{m.p}, c, m.p.clock())
	}
	switch {
	case core.Refused(err):
		done(refused)
		return
	case err != nil:
		done(notLeader) // Nothing was proposed, and the sender tries again.
		return
	}
	m.p.raft.submit(&order{Command: c}, func(o outcome) {
		settle(o != unknown)
		done(o)
	})
}

func (s sight) SuspectedFor(peer string, voters []string) time.Duration {
	return s.p.table.SuspectedFor(peer, voters)
}
