package cluster

import (
	"io"

	"github.com/hashicorp/raft"
)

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
	rpc.Respond(struct{}{}, err)
	return true
}
