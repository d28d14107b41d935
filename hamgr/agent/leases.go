package agent

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// leaseEvery is the time between two renewals, which is much shorter than a lease.
const leaseEvery = 10 * time.Millisecond

// extendLeases keeps the guests' gates open for as long as this host's lease lasts. Each reply of the managers renews
// the lease. If this loop stalls, the gates close.
func (a *Agent) extendLeases(ctx context.Context) {
	for pause := leaseEvery; wait.Sleep(ctx, pause) == nil; {
		pause = 5 * leaseEvery
		for _, job := range a.jobs() {
			if job.ExtendLease() {
				pause = leaseEvery
			}
		}
	}
}
