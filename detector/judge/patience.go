package judge

import (
	"maps"
	"slices"
	"time"
)

// SetMinimum sets the silence that is always tolerated, regardless of the other timeouts. If a peer announces a higher
// minimum in its heartbeats, that one applies to the peer.
//
// The minimum only delays suspicions. Leases do not depend on it (see package lease), so it may differ between nodes.
func (t *Table) SetMinimum(d time.Duration) { t.minimum = d }

// timeoutFor returns how long a peer may be silent.
func (t *Table) timeoutFor(p *peer) time.Duration {
	return max(t.adaptiveTimeout(p), t.minimum, p.minimum)
}

// deafTimeout returns how long a peer may report that it hears nobody. The peer has waited for its own minimum before
// the first report.
func (t *Table) deafTimeout(p *peer) time.Duration { return max(t.timeout, t.minimum-p.minimum) }

// minimumPassed reports whether a node that a majority suspects has been unreachable for the minimum. The other voters
// may have an older version or a lower setting, so their votes alone must stand for that long.
func (t *Table) minimumPassed(name string, voters []string) bool {
	minimum := t.minimum
	if p := t.peers[name]; p != nil {
		minimum = max(minimum, p.minimum)
	}
	return t.votes(t.self, name) || t.SuspectedFor(name, voters) >= minimum
}

// vote is one node's suspicion of a node.
type vote struct{ voter, about string }

// ageVotes adds the time since the previous Tick to the age of every vote that counts. The vote of an unreachable or
// isolated peer keeps its age: an outage of the whole network is no evidence against one host, and a flapping voter
// must not postpone a failover forever.
func (t *Table) ageVotes(elapsed time.Duration) {
	maps.DeleteFunc(t.voteAges, func(v vote, _ time.Duration) bool { return t.withdrawn(v) })
	t.ageVote(vote{t.self, t.self}, elapsed)
	for name, p := range t.peers {
		t.ageVote(vote{t.self, name}, elapsed)
		for about := range p.Suspects {
			t.ageVote(vote{name, about}, elapsed)
		}
	}
}

func (t *Table) ageVote(v vote, elapsed time.Duration) {
	if !t.votes(v.voter, v.about) {
		return
	}
	if _, known := t.voteAges[v]; !known {
		elapsed = 0 // The vote may have been cast just now.
	}
	t.voteAges[v] += elapsed
}

func (t *Table) withdrawn(v vote) bool {
	if p := t.peers[v.voter]; p != nil {
		return !p.Suspects[v.about] && !p.Suspects[v.voter]
	}
	return !t.votes(v.voter, v.about)
}

// SuspectedFor returns how long more than half of the voters had suspected a node at the last Tick, or 0 if they do not
// suspect it now.
func (t *Table) SuspectedFor(name string, voters []string) time.Duration {
	var ages []time.Duration
	for _, voter := range voters {
		if t.votes(voter, name) {
			ages = append(ages, t.voteAges[vote{voter, name}])
		}
	}
	majority := len(voters)/2 + 1
	if len(ages) < majority {
		return 0
	}
	slices.Sort(ages)
	return ages[len(ages)-majority]
}
