package lead

import (
	"math"
	"slices"
	"time"

	"github.com/hamgr/hamgr/detector"
)

// election shortens the time without a leader. Raft waits for its heartbeat timeout, which must be long enough for a
// slow disk or a busy host. The failure detector knows sooner that a majority of the managers suspects the leader, or
// that the leader's daemon has exited. The first remaining manager, in order of names, then starts an election
// immediately. It may lose, because the old leader may have committed its last entry with another manager, so the
// others follow at intervals of CandidateDelay.
type election struct {
	leader      string    // the last known leader
	missedSince time.Time // when the leader went missing; zero if it is not missing
	stood       bool      // this node has started an election since then
}

// shouldStand reports whether this node should start an election now.
func (m *Manager) shouldStand(sight Sight, status map[string]detector.PeerStatus, now time.Time) bool {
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
	before := 0 // the live managers that start an election before this one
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
	// yieldAfter is how long another manager must have been the better leader. A failover can change the ranking.
	yieldAfter = 2 * time.Second
	// yieldPause is the minimum time between two attempts to transfer the leadership.
	yieldPause = 10 * time.Second
)

// yield tracks the transfer of the leadership to a manager that runs no protected guest. If the leader's host fails
// while it runs guests, their failover has to wait for an election.
type yield struct {
	betterSince time.Time // since when a better leader has been available; zero if there is none
	notBefore   time.Time // the earliest time for the next attempt
}

// yieldLeadership transfers the leadership to a better leader when that is due. The leader calls it in every round. A
// host that is shutting down does not wait for yieldAfter.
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

// leaving reports whether this host is shutting down.
func (m *Manager) leaving() bool { return m.raft.State().Nodes[m.Node].Leaving }

// betterLeader returns the healthy manager that is best suited to lead, or "" if none is better than this node. Hosts
// without protected guests are best. Witnesses come next, because their disks may be slow. Any healthy manager is
// better than this node if its host is drained or shutting down. The same holds while this daemon has not registered:
// it may be waiting for libvirt, and its API does not know any guest yet.
//
// Contact with the guests' hosts matters more than the kind of manager. A host that cannot reach the leader gets no
// lease and cannot give up a replica, so its guests are silent, although the majority sees no reason for a failover.
func (m *Manager) betterLeader(status map[string]detector.PeerStatus) (best string) {
	s := m.raft.State()
	guests := map[string]bool{}
	for _, p := range s.Protections {
		guests[p.Primary] = true
	}
	rank := func(node string) (n int) {
		for host := range guests {
			if m.suspects(status, node, host) || m.suspects(status, host, node) {
				n += 4
			}
		}
		switch {
		case s.Nodes[node].Drained:
			return n + 3
		case guests[node]:
			return n + 2
		case s.Nodes[node].Witness:
			return n + 1
		}
		return n
	}
	least := rank(m.Node)
	if m.leaving() || !m.raft.CaughtUp(s) {
		least = math.MaxInt
	}
	for _, v := range s.Voters() {
		seen := status[v]
		healthy := seen.State == detector.Alive && seen.Started != 0 && !seen.Suspect && !seen.Suspects[m.Node]
		if v == m.Node || !healthy || rank(v) >= least {
			continue
		}
		if n, registered := s.Nodes[v]; registered && !n.Drained && !n.Leaving && !processGone(n, seen) {
			best, least = v, rank(v)
		}
	}
	return best
}

// suspects reports whether one node is known to miss the heartbeats of another.
func (m *Manager) suspects(status map[string]detector.PeerStatus, node, other string) bool {
	if node == m.Node {
		return status[other].Suspect
	}
	return status[node].State == detector.Alive && status[node].Suspects[other]
}
