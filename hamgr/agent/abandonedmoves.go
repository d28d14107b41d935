package agent

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/wait"
)

// abandonedMovesInterval is how often the agent looks for images that failed moves have left behind.
const abandonedMovesInterval = time.Minute

// removeAbandonedMoves cleans up after the moves that could not do so themselves, because their storage had stalled or
// the daemon was restarted.
func (a *Agent) removeAbandonedMoves(ctx context.Context) {
	_ = wait.Until(ctx, abandonedMovesInterval, func() bool {
		if err := image.RemoveAbandoned(ctx, a.node.Libvirt, a.isMoving); err != nil && ctx.Err() == nil {
			a.node.Log.Warn("could not delete the destination of an interrupted disk move", "err", err)
		}
		return false
	})
}

// releaseRestrained undoes the pauses and the limits with which the previous daemon was ending its block jobs.
func (a *Agent) releaseRestrained(ctx context.Context) {
	warned := false
	wait.Within(ctx, releaseRestrainedLimit, time.Second, func() bool {
		err := image.ReleaseRestrained(ctx, a.node.Libvirt)
		if err != nil && ctx.Err() == nil && !warned {
			a.node.Log.Warn("could not check for guests that a disk move or a merge has left paused; retrying", "err", err)
			warned = true
		}
		return err == nil
	})
}

// releaseRestrainedLimit is how long that waits for libvirt.
const releaseRestrainedLimit = time.Hour

// isMoving reports whether a move of the guest's disks is running, a change of its snapshots, or their growth while it is off.
func (a *Agent) isMoving(guest string) bool {
	if growing := a.growingOff.Load(); growing != nil && *growing == guest || a.snapshots.WithKey(guest) != nil {
		return true
	}
	return slices.ContainsFunc(a.moves.All(), func(job *moveJob) bool {
		return job.Guest == guest && !wait.IsClosed(job.Done())
	})
}
