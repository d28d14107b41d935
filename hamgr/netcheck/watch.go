package netcheck

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// watchInterval is the time between surveys while their results agree. A survey costs one connection and a few
	// datagrams for each pair of nodes.
	watchInterval = time.Minute
	// confirmDelay is the time until a survey with a new result is repeated, because a busy network can lose packets.
	confirmDelay = 5 * time.Second
)

// Watch surveys the whole network periodically while this node is the leader, and sooner if the heartbeats show a
// change. It returns when ctx is cancelled.
func (n *Network) Watch(ctx context.Context, isLeader func() bool, heartbeatChange func() <-chan struct{}) {
	var last []core.Unfit // the faults of the previous survey, each with its node; nil if there was no survey
	for pause := confirmDelay; ; {
		if n.awaitChange(ctx, pause, heartbeatChange()) != nil {
			return
		}
		if !isLeader() {
			n.faults.Store(nil)
			last, pause = nil, confirmDelay
			continue
		}
		found := []core.Unfit{}
		for _, f := range n.survey(ctx, nil).sorted() {
			found = append(found, core.Unfit{Node: f.node, Why: f.detail + "; " + f.advice})
		}
		pause = confirmDelay
		if slices.Equal(found, last) && last != nil {
			n.faults.Store(&found)
			pause = watchInterval
		}
		last = found
	}
}

// awaitChange waits for the pause, or until the heartbeats or the probes of the two networks show a change.
func (n *Network) awaitChange(ctx context.Context, pause time.Duration, heartbeats <-chan struct{}) error {
	for before := n.workingNetworks(); pause > 0 && maps.Equal(before, n.workingNetworks()); pause -= confirmDelay {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(confirmDelay):
		case <-heartbeats:
			return wait.Sleep(ctx, confirmDelay) // Let any failover finish before probing.
		}
	}
	return nil
}

// Faults returns the latest result on which two consecutive surveys agreed. known is false until there is one, and on
// nodes other than the leader.
func (n *Network) Faults() (list []core.Unfit, known bool) {
	f := n.faults.Load()
	if f == nil {
		return nil, false
	}
	return *f, true
}
