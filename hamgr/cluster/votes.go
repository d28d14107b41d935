package cluster

import "github.com/hashicorp/raft"

// hashicorp/raft refuses its vote to a candidate that is not a voter in the receiver's own configuration. A manager
// that was away while another host got its vote therefore rejects that host, and the host rejects the manager's
// shorter log. Together they may be a majority, and still never elect a leader.
//
// Raft as published has no such rule: "servers process incoming RPC requests without consulting their current
// configurations" (Ongaro, Consensus: Bridging Theory and Practice, section 4.1). The library uses the sender's ID in
// a vote request for this check only, and records the vote by address. Replacing the ID with that of a known voter
// restores the published rule. Terms, logs and leader stickiness are still checked, so a host that has missed its
// demotion cannot win: that entry is on a majority, and a log without it is too short. election.go deals with a host
// that has the entry.

// presentAsVoter makes a candidate pass the library's membership check.
func (p *peers) presentAsVoter(candidate *raft.RPCHeader) {
	r := p.raft.Load()
	if r == nil { // still starting; the candidate asks again
		return
	}
	known := voters(r.GetConfiguration().Configuration())
	if _, voter := known[string(candidate.ID)]; voter {
		return
	}
	for name := range known {
		candidate.ID = []byte(name)
		return
	}
}
