package primary

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/internal/wait"
)

// leasePollInterval is how often ConfirmOwner checks the lease.
const leasePollInterval = 10 * time.Millisecond

// giveUpLease ends the guest's lease for the rest of a generation.
func (r *orders) giveUpLease(generation uint64) {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	r.silenced = generation
}

// lease returns the time until which the guest may send unbuffered output. It uses the state that the order came from,
// because the job has not acted on any later decision yet. Stale copies and guests of other hosts have no lease.
func (r *orders) lease() time.Time {
	r.orderMu.Lock()
	defer r.orderMu.Unlock()
	o := r.order
	owned := protocol.MayExtend(r.node.Name, o) && protocol.MayKeep(*o, r.started.Load())
	if r.node.Lease == nil || !owned || r.silenced == o.Generation {
		return time.Time{}
	}
	return r.node.Lease(r.known)
}

// ConfirmOwner waits a limited time for the managers to confirm that this host owns the guest. The confirmation is a
// lease in reply to a heartbeat that was sent after the call. The reply may have been delayed, so the lease must also
// still be valid.
func (r *orders) ConfirmOwner(ctx context.Context) bool {
	newest := time.Now().Add(lease.Length(r.node.Patience))
	return wait.Within(ctx, 4*r.node.Patience, leasePollInterval, func() bool {
		until := r.lease()
		return !until.Before(newest) && time.Now().Before(until)
	})
}
