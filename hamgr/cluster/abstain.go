package cluster

import (
	"fmt"
	"io"
	"strings"

	"github.com/hashicorp/raft"
)

// abstention begins the error of a node that abstains. Raft's transport carries errors as text, so this is a
// code that other versions compare, and must not be reworded.
const abstention = "the node cannot store its log"

// abstain answers a request with an error while the log is unusable, and reports whether it did. Raft's own rejection
// would make the leader search backwards through its log, with pauses of up to ten seconds.
//
// Heartbeats take another path and are still answered, so the node knows the leader and its term.
func (p *peers) abstain(rpc raft.RPC) bool {
	err := p.log.unusable()
	if err == nil {
		return false
	}

	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // The sender of a snapshot reads the response only afterwards.
	}
	rpc.Respond(struct{}{}, fmt.Errorf("%s: %w", abstention, err))
	return true
}

// noteAbstention records whether a follower has abstained from a request with entries.
func (p *peers) noteAbstention(id raft.ServerID, result error) {
	p.abstaining.Store(id, result != nil && strings.HasPrefix(result.Error(), abstention))
}

// Abstains reports whether this node has seen for itself that a node cannot store its log. If the quorum depends on
// that node, its report is never committed, and only the node itself and the leader know.
func (c *Cluster) Abstains(node string) bool {
	if node == c.cfg.Node {
		return c.LogFault() != nil
	}
	last, _ := c.transport.abstaining.Load(raft.ServerID(node))
	abstained, _ := last.(bool)
	return abstained && c.IsLeader()
}
