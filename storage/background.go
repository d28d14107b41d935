package storage

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Reserving or copying a replica's memory takes minutes for a large guest. Such work runs in small steps, in the gaps
// between checkpoints.

const (
	// yieldInterval is how often background work looks for a gap. The stream counts as busy for that long after a
	// write.
	yieldInterval = time.Millisecond
	// maxYield is the longest wait for a gap, so that the work also completes under a stream that has none.
	maxYield = 20 * time.Millisecond
	// Gentle work rests for restFactor times as long as it has worked, unless no commit has come for idleAfter.
	restFactor, idleAfter = 11, 250 * time.Millisecond
)

// inBackground calls step until that is done or fails. A step should take less than a millisecond. While gentle returns
// true, the steps also leave most of the CPU to a guest with frequent checkpoints.
func (r *Replica) inBackground(ctx context.Context, gentle func() bool, step func() (done bool, err error)) error {
	var worked time.Duration // since the last rest
	for {
		wait.Within(ctx, maxYield, yieldInterval, func() bool { return r.quietFor() >= yieldInterval })
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		began := time.Now()
		if done, err := step(); done || err != nil {
			return err
		}
		if worked += time.Since(began); worked >= yieldInterval {
			if gentle() && r.quietFor() < idleAfter {
				_ = wait.Sleep(ctx, min(restFactor*worked, idleAfter)) // The next round returns the cause.
			}
			worked = 0
		}
	}
}

// quietFor returns the time since the stream last changed the replica, or 0 while a checkpoint is arriving.
func (r *Replica) quietFor() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stage.epoch != 0 {
		return 0
	}
	return time.Since(r.changed)
}

func never() bool { return false }
