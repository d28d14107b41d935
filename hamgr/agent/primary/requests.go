package primary

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/history"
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

// PowerPressed reports whether the job has tried to pass a stop or a reboot to the guest, and the error.
func (j *Job) PowerPressed(r core.Power) (bool, error) { return j.power.Pressed(r) }

// Verify starts, follows or stops a verification of the guest's replica.
func (j *Job) Verify(ctx context.Context, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	return j.verifier.Verify(ctx, q)
}

// Stood records the downtime of a guest that was restored on this host, counted from its last checkpoint.
func (j *Job) Stood(d time.Duration) { j.clock.AddPause(d) }

// Lately returns the averages since its previous call, if anything was measured. Only one goroutine may call it.
func (j *Job) Lately() (x history.Sample, measured bool) { return j.stats.Sample() }

// Delivered records the packets that were replayed to the guest when it was restored here.
func (j *Job) Delivered(k input.RecorderStats) {
	j.stats.Update(func(now *apiv1.Stats) { now.InputReplayed, now.InputHeard = k.Replayed, k.Heard })
}

// Stats returns the job's statistics, with the current counters of the output buffer and the gate.
func (j *Job) Stats() apiv1.Stats {
	s := j.stats.Snapshot()
	why := virt.PauseReason(j.domain)
	s.Asleep = why == virt.PausedBySleep
	s.Panicked = why == virt.PausedByPanic || why == virt.PausedByUser && j.events.History().Panicked()
	j.clock.Describe(&s)
	s.Unreachable = j.reach.Problem()
	s.BlockedPort = cmp.Or(j.ports.OwnProblem(), j.ports.ReplicaProblem(0))
	buffer, gate := j.network.both()
	if buffer != nil {
		c := buffer.Stats()
		s.Backend, s.Held, s.Released, s.Dropped = c.Backend, c.HeldPackets, c.Released, c.Dropped
		s.HeldBytes, s.ReleasedBytes, s.DroppedBytes = c.HeldBytes, c.ReleasedBytes, c.DroppedBytes
	}
	if gate != nil {
		g := gate.Stats()
		s.Leased = g.Open
		s.Dropped, s.DroppedBytes = s.Dropped+g.Dropped, s.DroppedBytes+g.DroppedBytes
	}
	return s
}
