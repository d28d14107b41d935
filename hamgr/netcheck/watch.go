package netcheck

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// watchEvery is the time between two looks while nothing changes: each is a connection and a few datagrams for every two nodes.
	watchEvery = time.Minute
	// watchAgain is the time until a look is repeated that has found something else than the last one. A busy network may lose packets now and then.
	watchAgain = 5 * time.Second
)

// Watch has all nodes look at each other now and then while this one leads, and sooner when heartbeats show a change. It ends with ctx.
func (n *Network) Watch(ctx context.Context, leads func() bool, changed func() <-chan struct{}) {
	var last []core.Unfit
	for pause := watchAgain; ; {
		heartbeats := changed()
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-heartbeats:
			if wait.Sleep(ctx, watchAgain) != nil { // it may be a failover, which has more urgent things to ask
				return
			}
		}
		if !leads() {
			n.faults.Store(nil)
			last, pause = nil, watchAgain
			continue
		}
		found := []core.Unfit{}
		for _, f := range n.survey(ctx, nil).sorted() {
			found = append(found, core.Unfit{Node: f.node, Why: f.what + "; " + f.do})
		}
		if pause = watchAgain; slices.Equal(found, last) && last != nil {
			n.faults.Store(&found)
			pause = watchEvery
		}
		last = found
	}
}

// Faults are those that two looks in a row have found; known: this node leads, and has looked.
func (n *Network) Faults() (list []core.Unfit, known bool) {
	f := n.faults.Load()
	if f == nil {
		return nil, false
	}
	return *f, true
}
