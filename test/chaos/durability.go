package main

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// offeredUntil returns the time up to which hamgr promises that the guest's stale replica has every acknowledged write.
// It is zero if hamgr offers no such replica.
func (w *world) offeredUntil(ctx context.Context, g *guest) time.Time {
	status, err := w.Status(ctx, w.awake())
	if err != nil {
		return time.Time{}
	}
	p, err := status.Guest(g.Name)
	if err != nil || p.Phase != core.Lost && p.Phase != core.Off {
		return time.Time{}
	}
	return p.Spare.Of
}

// guaranteedUntil returns the time up to which acknowledged writes must survive a boot from a stale replica. A replica
// keeps everything that it has received unless its storage fails. After a storage fault or a power cut on a volume, it
// has to keep what hamgr offered to the operator.
func (f *fate) guaranteedUntil() time.Time {
	received := revivedFrom(f.story)
	if f.mayLoseUnsynced && !f.offered.IsZero() && f.offered.Before(received) {
		return f.offered
	}
	return received
}

// mayLoseUnsynced reports whether a fault of the run can have discarded data that was not yet flushed.
func (w *world) mayLoseUnsynced(v *verdict) bool {
	return w.volumes && slices.ContainsFunc(v.Faults, func(d done) bool {
		return d.Missed == "" && (d.fault.Power || d.damagesStorage())
	})
}

// damagesStorage reports whether the fault is a storage fault that can lose data.
func (d done) damagesStorage() bool {
	return d.fault.Storage != "" && !d.fault.DelaysStorage()
}

// hitStorage reports whether a storage fault that can lose data silently was injected in the run.
func (v *verdict) hitStorage() bool {
	return slices.ContainsFunc(v.Faults, func(d done) bool {
		return d.Missed == "" && d.damagesStorage() && d.fault.Leave == 0
	})
}
