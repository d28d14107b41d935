package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/hamgr/hamgr/hamgr/core"
)

// hasVote reports whether this node is a voter at the end of its log, which may be ahead of the applied state.
func (c *Cluster) hasVote() bool {
	return voters(c.raft.GetConfiguration().Configuration())[c.cfg.Node] != ""
}

// standForElection starts an election if this node is a voter. Another node could win too, but would have to step down
// again, which delays a failover.
func (c *Cluster) standForElection() {
	if c.hasVote() {
		c.startElection()
	}
}

// startElection makes this node ask for votes now. It sends itself TimeoutNow, the message with which a leader names
// its successor (Ongaro, Consensus: Bridging Theory and Practice, section 3.10). The others then vote even if they have
// not given up on the old leader yet.
func (c *Cluster) startElection() {
	id, addr := raft.ServerID(c.cfg.Node), raft.ServerAddress(c.cfg.Endpoint.Addr)
	request := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	if err := c.transport.TimeoutNow(id, addr, &request, new(raft.TimeoutNowResponse)); err != nil {
		c.log.Warn("failed to start an early election", "err", err)
	}
}

// blocksElection reports whether self must stand for election although it has no vote.
//
// A leader can fail after sending a demotion only to the demoted manager. The others may still need that manager's
// vote, which it refuses because their logs are shorter, and hashicorp/raft never lets it stand. It has to lead until
// its demotion is committed. Managers that have also missed its promotion count too, because they vote for it.
func blocksElection(self string, replies map[string]reply) bool {
	own, waiting, needed := replies[self], 0, false
	for name := range own.Voters {
		r := replies[name]
		if r.Leader == "" && r.err == nil && len(r.Voters) > 0 && endOf(r.LogStatus).before(endOf(own.LogStatus)) {
			waiting++
			needed = needed || r.Voters[self] != ""
		}
	}
	return own.Voters[self] == "" && needed && waiting >= core.Majority(len(own.Voters))
}

// resign passes the leadership to a voter. Raft steps down automatically when it commits its own demotion, but not if
// that was committed just before its election.
func (c *Cluster) resign() {
	if err := c.transferLeadership(c.raft.LeadershipTransfer); err != nil && c.IsLeader() {
		c.log.Warn("failed to transfer the leadership to a manager, will retry", "err", err)
	}
}
