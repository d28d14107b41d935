package cluster

import (
	"github.com/hashicorp/raft"
)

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

// newPeers wraps a transport. Its goroutine stops when closed is closed.
func newPeers(t *raft.NetworkTransport, log *watchedLog, floor position, closed <-chan struct{}) *peers {
	p := &peers{NetworkTransport: t, log: log, incoming: make(chan raft.RPC)}
	p.floor.Store(&floor)
	go p.relay(closed)
	return p
}

// Consumer implements raft.Transport.
func (p *peers) Consumer() <-chan raft.RPC { return p.incoming }

func (p *peers) relay(closed <-chan struct{}) {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-p.NetworkTransport.Consumer():
		case <-closed:
			return
		}
		if p.abstain(rpc) || p.refuseBelowFloor(rpc) {
			continue
		}
		switch q := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			p.presentAsVoter(&q.RPCHeader)
		case *raft.RequestVoteRequest:
			p.presentAsVoter(&q.RPCHeader)
		}
		select {
		case p.incoming <- rpc:
		case <-closed:
			return
		}
	}
}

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
