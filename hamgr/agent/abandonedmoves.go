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

// isMoving reports whether a move of the guest's disks is running.
func (a *Agent) isMoving(guest string) bool {
	return slices.ContainsFunc(a.moves.All(), func(job *moveJob) bool {
		return job.Guest == guest && !wait.IsClosed(job.Done())
	})
}
