package primary

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file has the requests that other goroutines make to a Job.

// Snapshot asks the backup host to start a snapshot of the guest's disks.
func (j *Job) Snapshot(ctx context.Context, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	o, disks := j.Order(), j.disks.Synced()
	if o == nil || o.Phase != core.Protected || disks == nil {
		return apiv1.Snapshot{}, fmt.Errorf("%s currently has no complete replica of its disks", j.domain)
	}
	return j.freezer.Snapshot(ctx, *o, q, disks.Flush)
}

// WhileFrozen calls take while the guest's file systems are frozen, if that is requested and possible.
func (j *Job) WhileFrozen(ctx context.Context, q apiv1.SnapshotRequest, take func() error) (apiv1.Snapshot, error) {
	o := j.Order()
	if o == nil {
		return apiv1.Snapshot{}, fmt.Errorf("%s is no longer protected", j.domain)
	}
	return j.freezer.Around(ctx, *o, q, func(virt.Info, bool) (apiv1.Snapshot, error) { return apiv1.Snapshot{}, take() })
}

// PowerPressed reports whether the job has tried to pass the stop or reboot request r on to the guest. The error is
// the result of that attempt.
func (j *Job) PowerPressed(r core.Power) (bool, error) { return j.power.Pressed(r) }

// Verify starts, follows or stops a verification of the guest's replica.
func (j *Job) Verify(ctx context.Context, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	return j.verifier.Verify(ctx, q)
}

// BeginLateMerge gives up the guest's replica in order to merge its overlays, if that is due and costs little.
func (j *Job) BeginLateMerge(ctx context.Context) bool {
	return j.disks.BeginLateMerge(ctx, j.verifier.Idle)
}

// Stood records the downtime of a guest that was restored on this host, counted from its last checkpoint.
func (j *Job) Stood(d time.Duration) { j.clock.AddPause(d) }
