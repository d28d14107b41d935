package serve

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// commitSpreadTime is how long Raft may take to tell the followers that its last entry is committed.
	commitSpreadTime = 150 * time.Millisecond
	// resignTimeout limits Resign.
	resignTimeout = time.Second
	// successorTimeout limits AwaitSuccessor. It allows for the replacement of all managers, one after the other.
	successorTimeout = 10 * time.Second
)

// awaitStop waits until request or running ends, and returns the cause of request. A witness resigns in between. A host
// has done that already, together with the preparation of its guests.
func (n *Node) awaitStop(running, request context.Context) error {
	select {
	case <-running.Done():
	case <-request.Done():
		if n.witness {
			if err := n.Resign(running); err != nil {
				n.Log.Info("the other managers will have to elect a leader", "err", err)
			}
		}
	}
	return context.Cause(request)
}

// Resign passes the leadership on before the daemon stops, if this node has it. Otherwise the other hosts' leases would
// expire during the election.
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

// AwaitSuccessor waits while this host is drained or shutting down, and the leader is replacing such managers.
func (n *Node) AwaitSuccessor(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	for {
		// This comes first, because the host's own drain may just have been committed.
		if err := wait.Sleep(ctx, commitSpreadTime); err != nil {
			return err
		}
		if !core.AwaitsVoteChange(n.State(), n.view()) {
			return nil
		}
	}
}
