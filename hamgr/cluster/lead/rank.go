package lead

import (
	"math"

	"github.com/hamgr/hamgr/detector"
)

// A manager's rank is the sum of these penalties, and the lowest rank is best.
const (
	isWitness  = 1 // its disk may be slow
	runsGuests = 2
	isDrained  = 3
	// misjudgesHost counts once for each host with guests about which the manager disagrees with the majority. If the
	// leader has no contact with a live host, that host gets no lease and cannot give up a replica. If the leader still
	// hears a host that counts as dead, the lease of that host never counts as expired.
	misjudgesHost = 4
)

// betterLeader returns the healthy manager that is best suited to lead, or "" if none is better than this node. Any
// healthy manager is better if this host is shutting down. The same holds while this daemon has not registered: it may
// be waiting for libvirt, and its API does not know any guest yet. A manager with a faulty state disk is not healthy.
func (m *Manager) betterLeader(sight Sight, status map[string]detector.PeerStatus) (best string) {
	s := m.raft.State()
	voters, dead := s.Voters(), map[string]bool{} // dead has an entry for each host with guests
	for host := range m.censusOf(s).primaries {
		if !m.removed(host) {
			dead[host], _ = sight.Suspected(host, voters)
		}
	}

	rank := func(node string) (n int) {
		for host := range dead {
			if (m.suspects(status, node, host) || m.suspects(status, host, node)) != dead[host] {
				n += misjudgesHost
			}
		}
		switch _, guests := dead[node]; {
		case s.Nodes[node].Drained:
			return n + isDrained
		case guests:
			return n + runsGuests
		case s.Nodes[node].Witness:
			return n + isWitness
		}
		return n
	}

	least := rank(m.Node)
	if m.leaving() || !m.raft.CaughtUp(s) || !s.StoresLog(m.Node) {
		least = math.MaxInt
	} else if least >= misjudgesHost {
		// Two managers with incomplete views must not pass the leadership back and forth.
		least -= least % misjudgesHost
	}

	for _, v := range voters {
		seen := status[v]
		healthy := seen.State == detector.Alive && seen.Started != 0 && !seen.Suspect && !seen.Suspects[m.Node]
		if v == m.Node || !healthy || !s.StoresLog(v) || rank(v) >= least {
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
