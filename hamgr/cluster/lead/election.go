package lead

import (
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
		if v < m.Node && v != e.leader && status[v].State == detector.Alive && m.raft.State().StoresLog(v) {
			before++
		}
	}
	if e.stood || now.Sub(e.missedSince) < time.Duration(before)*m.CandidateDelay {
		return false
	}
	e.stood = true
	return true
}
