package judge

import (
	"maps"
	"slices"
	"time"
)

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
