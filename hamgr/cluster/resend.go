package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// After repeated failures, hashicorp/raft pauses the replication to a follower for up to 10.24 s, and not even a
// successful heartbeat ends that pause. A manager that has returned would look alive, but could not help to commit a
// failover. The transport therefore repeats a failed request itself, which to Raft is only a slow network.

// resendInterval is the pause before a failed request is repeated.
const resendInterval = 50 * time.Millisecond

// AppendEntries implements raft.Transport.
func (p *peers) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse,
) error {
	for {
		if err := p.log.unusable(); err != nil { // The followers must elect another leader.
			return err
		}
		if p.absentee(id) != nil {
			answer.Term, answer.Success = q.Term, true
			return nil
		}

		err := p.NetworkTransport.AppendEntries(id, to, q, answer)
		if !isHeartbeat(q) {
			p.noteAbstention(id, err)
		}
		if err == nil || !p.shouldResend(id, to, q) {
			return err
		}
		time.Sleep(resendInterval)
	}
}

func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && len(q.Entries) == 0
}

// shouldResend reports whether Raft would itself send a failed request again, to the same address.
func (p *peers) shouldResend(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest) bool {
	r := p.raft.Load()
	if isHeartbeat(q) || r == nil || p.transfers.Load() > 0 { // Heartbeats have a short backoff of their own.
		return false
	}

	leads := r.State() == raft.Leader && r.CurrentTerm() == q.Term
	return leads && slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.ID == id && s.Address == to
	})
}

// transferLeadership runs a transfer. It waits for the request to the successor while Raft rejects all proposals, so
// requests are not repeated meanwhile.
func (c *Cluster) transferLeadership(begin func() raft.Future) error {
	c.transport.transfers.Add(1)
	defer c.transport.transfers.Add(-1)
	return c.wait(begin())
}
