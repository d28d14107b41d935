package serve

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/cluster/lead"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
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
func (n *Node) Resign(ctx context.Context) error { return lead.Resign(&departure{n, ctx}) }

// AwaitSuccessor waits while this host is drained or shutting down, and the leader is replacing such managers.
func (n *Node) AwaitSuccessor(ctx context.Context) error {
	return lead.AwaitSuccessor(&departure{n, ctx})
}

// departure implements lead.Departure for one call.
type departure struct {
	*Node
	ctx context.Context
}

func (d *departure) IsLeader() bool                        { return d.cluster.IsLeader() }
func (d *departure) View() core.View                       { return d.view() }
func (d *departure) Peers() map[string]detector.PeerStatus { return d.detector.Status() }
func (d *departure) Sleep(length time.Duration) error      { return wait.Sleep(d.ctx, length) }
func (d *departure) HandOver(to string) error              { return d.cluster.HandOver(d.ctx, to) }

func (d *departure) Within(limit time.Duration, step func() error) error {
	ctx, cancel := context.WithTimeout(d.ctx, limit)
	defer cancel()
	d.ctx = ctx
	return step()
}
