package primary

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// An order is a guest's core.Protection as this host last saw it: which hosts hold the guest, and in which phase and
// mode. A lease is the deadline until which the guest may send output that is not buffered. The managers renew it in
// their replies to this host's heartbeats.

// orders holds the current order for one guest, and derives the guest's lease from it.
type orders struct {
	node    *node.Node
	started atomic.Uint64 // the generation under which the lost guest was last booted here

	orderMu  sync.Mutex // guards what follows
	known    core.State // the cluster state that order came from
	order    *core.Protection
	pending  *core.Protection // a request to move that order hides until approveMove; nil if there is none
	gone     protocol.Duty    // what to do once order is nil
	silenced uint64           // the generation for which this host has given up the lease
	changed  chan struct{}    // closed at each change of order
}

func (r *orders) Order() *core.Protection {
	o, _ := r.Policy()
	return o
}

func (r *orders) Policy() (o *core.Protection, changed <-chan struct{}) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	return r.order, r.changed
}

func (r *orders) Gone() protocol.Duty {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	return r.gone
}

// endOrder records that the protection has been removed.
func (r *orders) endOrder(known core.State, e core.Ended, remembered bool) {
	r.orderMu.Lock()
	if r.order != nil {
		r.gone = protocol.Gone(r.node.Name, r.order.Generation, e, remembered)
	}
	r.orderMu.Unlock()
	r.setOrder(known, nil)
}

// setOrder stores a new order. It ignores older generations, and signals a change only if the primary has to react.
func (r *orders) setOrder(known core.State, o *core.Protection) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	if r.order != nil && o != nil && o.Generation < r.order.Generation {
		return
	}
	r.known = known
	if sameOrder(cmp.Or(r.pending, r.order), o) {
		return
	}
	r.pending = nil
	if o != nil && o.Moving && o.Primary == r.node.Name && !r.hasApproved(*o) {
		r.pending, o = o, new(*o)
		o.Moving = false
	}
	r.publish(o)
}

// hasApproved reports whether the order already contains this request to move. Hiding it again would reopen unbuffered
// output while a handover may be under way. The caller holds orderMu.
func (r *orders) hasApproved(request core.Protection) bool {
	return r.order != nil && sameTask(*r.order, request)
}

// publish replaces the order. The caller holds orderMu.
func (r *orders) publish(o *core.Protection) {
	r.order = o
	close(r.changed)
	r.changed = make(chan struct{})
}

// pendingMove returns the request to move that the order hides, or nil, and a channel that is closed at the next
// change.
func (r *orders) pendingMove() (request *core.Protection, changed <-chan struct{}) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	return r.pending, r.changed
}

// approveMove makes a request the order, unless it has been withdrawn or replaced.
func (r *orders) approveMove(request *core.Protection) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	if r.pending == request {
		r.pending = nil
		r.publish(request)
	}
}

// sameOrder reports whether two orders are equivalent for a primary.
func sameOrder(a, b *core.Protection) bool {
	if a == nil || b == nil {
		return a == b
	}
	sameMode := a.Mode == b.Mode && a.WantedMode == b.WantedMode
	sameOptions := a.Epoch == b.Epoch && a.MaxPause == b.MaxPause && a.OnLoss == b.OnLoss && a.Probe == b.Probe
	sameBypass := slices.Equal(a.Unbuffered, b.Unbuffered) && a.Bypass == b.Bypass
	return sameTask(*a, *b) && sameMode && sameOptions && sameBypass && a.Provisional == b.Provisional
}

func sameTask(a, b core.Protection) bool {
	return a.Generation == b.Generation && a.Phase == b.Phase && a.Moving == b.Moving && a.MoveFailedAt.Equal(b.MoveFailedAt)
}
