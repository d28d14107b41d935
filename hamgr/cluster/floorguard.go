package cluster

import (
	"errors"

	"github.com/hashicorp/raft"
)

// refuseBelowFloor rejects a request from a candidate or leader that is below the floor, and reports whether it did.
func (p *peers) refuseBelowFloor(rpc raft.RPC) (refused bool) {
	floor := *p.floor.Load()
	var response any
	switch q := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		refused, response = position{q.LastLogTerm, q.LastLogIndex}.before(floor), &raft.RequestPreVoteResponse{}
	case *raft.RequestVoteRequest:
		refused, response = position{q.LastLogTerm, q.LastLogIndex}.before(floor), &raft.RequestVoteResponse{}
	case *raft.AppendEntriesRequest:
		refused, response = q.Term < floor.Term, &raft.AppendEntriesResponse{Term: floor.Term}
	case *raft.InstallSnapshotRequest:
		refused, response = q.Term < floor.Term, &raft.InstallSnapshotResponse{Term: floor.Term}
	}
	if refused {
		rpc.Respond(response, nil)
	}
	return refused
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats do not pass through Consumer.
func (p *peers) SetHeartbeatHandler(handle func(raft.RPC)) {
	p.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if !p.refuseBelowFloor(rpc) {
			handle(rpc)
		}
	})
}

// voteStore keeps a node that is below its floor from voting for itself. The transport cannot do that, because a node
// that considers itself the only manager sends no request. Raft abandons an election if it cannot store its own vote.
type voteStore struct {
	raft.StableStore
	peers *peers
}

// Set implements raft.StableStore.
func (s voteStore) Set(key, value []byte) error {
	if string(key) == "LastVoteCand" && string(value) == string(s.peers.LocalAddr()) {
		if r := s.peers.raft.Load(); r == nil || lastEntry(r).before(*s.peers.floor.Load()) {
			return errors.New("this node has not received the whole log since it joined")
		}
	}
	return s.StableStore.Set(key, value)
}
