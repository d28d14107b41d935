package serve

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// commitSpreadTime is how long Raft may take to tell the followers that its last entry is committed.
	commitSpreadTime = 150 * time.Millisecond
	// resignTimeout limits Resign.
	resignTimeout = time.Second
)

// Resign passes the leadership on before a restart, if this node has it. Otherwise the other hosts' leases would expire
// during the election.
func (n *Node) Resign(ctx context.Context) error {
	if !n.cluster.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, resignTimeout)
	defer cancel()
	if err := wait.Sleep(ctx, commitSpreadTime); err != nil { // There may be no successor to tell them.
		return err
	}
	s, peers := n.State(), n.detector.Status()
	for _, name := range s.Voters() {
		stays := name != n.Config.Node && !s.Nodes[name].Restarting && !s.Nodes[name].Leaving
		if stays && peers[name].State == detector.Alive && s.StoresLog(name) {
			return n.cluster.HandOver(ctx, name)
		}
	}
	return nil
}
