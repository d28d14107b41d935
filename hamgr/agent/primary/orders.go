package primary

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// orders holds what the cluster wants of one guest on this host, and derives the guest's lease from it.
type orders struct {
	node    *node.Node
	started atomic.Uint64 // the generation under which the lost guest was last booted here

	orderMu  sync.Mutex // guards what follows
	known    core.State // the state that order is part of
	order    *core.Protection
	gone     protocol.Duty // what to do once order is nil
	silenced uint64        // the generation under which this host has promised that the guest sends nothing
	changed  chan struct{} // closed at each change of order
}

func (r *orders) Order() *core.Protection {
	o, _ := r.current()
	return o
}

func (r *orders) current() (o *core.Protection, changed <-chan struct{}) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	return r.order, r.changed
}

func (r *orders) Gone() protocol.Duty {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	return r.gone
}

func (r *orders) endOrder(known core.State, e core.Ended, remembered bool) {
	r.orderMu.Lock()
	if r.order != nil {
		r.gone = protocol.Gone(r.node.Name, r.order.Generation, e, remembered)
	}
	r.orderMu.Unlock()
	r.setOrder(known, nil)
}

// setOrder ignores an older generation, and wakes nobody for an order that asks the same.
func (r *orders) setOrder(known core.State, o *core.Protection) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	if r.order != nil && o != nil && o.Generation < r.order.Generation {
		return
	}
	r.known = known
	if sameOrder(r.order, o) {
		return
	}
	r.order = o
	close(r.changed)
	r.changed = make(chan struct{})
}

// sameOrder reports whether two orders ask the same of a primary.
func sameOrder(a, b *core.Protection) bool {
	if a == nil || b == nil {
		return a == b
	}
	sameTask := a.Generation == b.Generation && a.Phase == b.Phase && a.Moving == b.Moving
	sameMode := a.Mode == b.Mode && a.WantedMode == b.WantedMode
	sameOptions := a.Epoch == b.Epoch && a.MaxPause == b.MaxPause && a.OnLoss == b.OnLoss && a.Probe == b.Probe
	return sameTask && sameMode && sameOptions
}

// giveUpLease ends the guest's lease for the rest of a generation.
func (r *orders) giveUpLease(generation uint64) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	r.silenced = generation
}

// lease returns until when the guest may send output that is not buffered. It is asked for the state that the order came with: a
// decision that has not reached this job does not count as known. A guest of another host has none, nor has a stale copy.
func (r *orders) lease() time.Time {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	o := r.order
	if r.node.Lease == nil || !protocol.MayExtend(r.node.Name, o) || !protocol.MayKeep(*o, r.started.Load()) || r.silenced == o.Generation {
		return time.Time{}
	}
	return r.node.Lease(r.known)
}

// isOurs waits, for a limited time, until the managers confirm that this host owns the guest. They do so with a lease, in answer to
// a heartbeat. That heartbeat must be from after the call, and the lease must not have expired: the answer may have been delayed.
func (r *orders) isOurs(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, r.node.Patience*4)
	defer cancel()
	for newest := time.Now().Add(lease.Length(r.node.Patience)); ; {
		if until := r.lease(); !until.Before(newest) && time.Now().Before(until) {
			return true
		}
		if wait.Sleep(ctx, closeDelay) != nil {
			return false
		}
	}
}
