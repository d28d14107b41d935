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
	var last surveyResult
	for pause := confirmDelay; ; {
		if n.awaitChange(ctx, pause, heartbeatChange()) != nil {
			return
		}
		if !isLeader() {
			n.faults.Store(nil)
			n.pendingReturn.Store("")
			last, pause = surveyResult{}, confirmDelay
			continue
		}
		pause = n.publish(n.survey(ctx, nil), &last)
	}
}

// surveyResult is what Watch remembers of a survey.
type surveyResult struct {
	faults []core.Unfit // nil if there was no survey
	detour bool         // the second network replaced a faulty first one
}

// publish stores the faults of a survey if the last one agrees, and returns the time until the next. The start and the
// end of a detour are facts that need no confirmation, and an unsteady network may never give the same result twice.
func (n *Network) publish(s survey, last *surveyResult) (pause time.Duration) {
	pending, _ := s.pendingReturn()
	n.pendingReturn.Store(pending.detail)
	detour, failed := s.managementFault()
	// A new leader publishes a detour with its second survey, because the first would clear other alarms.
	next, certain := surveyResult{[]core.Unfit{}, failed && last.faults != nil}, []core.Unfit{}
	for _, f := range s.sorted() {
		found := core.Unfit{Node: f.node, Why: f.detail + "; " + f.advice}
		next.faults = append(next.faults, found)
		if f == detour || slices.Contains(last.faults, found) {
			certain = append(certain, found)
		}
	}

	confirmed := last.faults != nil && slices.Equal(next.faults, last.faults)
	if confirmed || next.detour != last.detour {
		n.faults.Store(&certain)
	}
	if *last = next; confirmed && !s.usesSecondNetwork() {
		return watchInterval
	}
	return confirmDelay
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

// PendingReturn describes the nodes that still use the second network although the first works again, or returns "".
// That is not a fault. Only the leader knows of it.
func (n *Network) PendingReturn() string {
	text, _ := n.pendingReturn.Load().(string)
	return text
}

// Faults returns the latest result that publish has accepted. known is false until there is one, and on
// nodes other than the leader.
func (n *Network) Faults() (list []core.Unfit, known bool) {
	f := n.faults.Load()
	if f == nil {
		return nil, false
	}
	return *f, true
}
