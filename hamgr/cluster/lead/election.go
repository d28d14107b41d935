package lead

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/detector"
)

// election shortens the time without a leader. Raft waits for its heartbeat timeout,
// which has to be long enough for a slow disk or a busy host. The detector knows sooner that
// more than half of the managers miss the leader, or that its hamgr has ended. Then the first of the others stands for
// election at once. The first may not be electable, as the dead leader may have committed its last entry with another one:
// the next one stands after CandidateDelay.
type election struct {
	leader      string    // the last that was known
	missedSince time.Time // zero: it is not missed
	stood       bool      // this node, for election, since then
}

// missesLeader says that this node is to stand for election now.
func (m *Manager) missesLeader(sight Sight, status map[string]detector.PeerStatus, now time.Time) bool {
	e, missed := &m.election, false
	if leader := m.raft.LeaderName(); leader != "" {
		e.leader = leader
	}
	voters := m.raft.State().Voters()
	if e.leader != "" && e.leader != m.Node && slices.Contains(voters, m.Node) && !sight.SelfIsolated() {
		missed, _ = sight.Suspected(e.leader, voters)
		missed = missed || status[e.leader].Refused
	}
	switch {
	case !missed:
		*e = election{leader: e.leader}
		return false
	case e.missedSince.IsZero():
		e.missedSince = now
	}
	before := 0 // living managers whose names come before this one's
	for _, v := range voters {
		if v < m.Node && v != e.leader && status[v].State == detector.Alive {
			before++
		}
	}
	if e.stood || now.Sub(e.missedSince) < time.Duration(before)*m.CandidateDelay {
		return false
	}
	e.stood = true
	return true
}

const (
	// yieldAfter is for how long a better leader has to be there: a failover moves guests.
	yieldAfter = 2 * time.Second
	// yieldPause is the least time between two attempts.
	yieldPause = 10 * time.Second
)

// yield hands the leadership to a manager whose host runs no protected guest, where there is
// one. When a host dies that runs guests and the leader, the guests wait for an election first.
type yield struct {
	betterSince time.Time // a better leader is there since; zero: there is none
	notBefore   time.Time // of the next attempt
}

// yieldLeadership is for each round in which this node leads. A host that is about to stop does not wait.
func (m *Manager) yieldLeadership(status map[string]detector.PeerStatus, now time.Time, do Actions) {
	y, to := &m.yield, m.betterLeader(status)
	switch {
	case to != "" && m.leaving():
		y.betterSince = now.Add(-yieldAfter)
	case to == "":
		y.betterSince = time.Time{}
		return
	case y.betterSince.IsZero():
		y.betterSince = now
	}
	if now.Sub(y.betterSince) < yieldAfter || now.Before(y.notBefore) || m.raft.Changing() {
		return
	}
	y.betterSince, y.notBefore = time.Time{}, now.Add(yieldPause)
	do.HandOver(to)
}

// leaving says that this host is about to stop.
func (m *Manager) leaving() bool { return m.raft.State().Nodes[m.Node].Leaving }

// betterLeader is the best living manager, if it is a better one than this node. A host that runs no protected guest is best, then a
// witness, whose disk may be slow: the guests of a host that dies do not wait for an election then. When this host is drained or about to stop,
// any other is better. A process that has not registered, as it waits for its libvirt, should not lead: its API knows of no guest. Any other
// is better then, too.
func (m *Manager) betterLeader(status map[string]detector.PeerStatus) (best string) {
	s := m.raft.State()
	guests := map[string]bool{}
	for _, p := range s.Protections {
		guests[p.Primary] = true
	}
	rank := func(node string) int {
		switch {
		case guests[node]:
			return 2
		case s.Nodes[node].Witness:
			return 1
		}
		return 0
	}
	least := rank(m.Node)
	if m.leaving() || s.Nodes[m.Node].Drained || !m.raft.CaughtUp(s) {
		least = 3
	}
	for _, v := range s.Voters() {
		seen := status[v]
		healthy := seen.State == detector.Alive && seen.Started != 0 && !seen.Suspect
		if v == m.Node || !healthy || rank(v) >= least {
			continue
		}
		if n, registered := s.Nodes[v]; registered && !n.Drained && !n.Leaving && !processGone(n, seen) {
			best, least = v, rank(v)
		}
	}
	return best
}
