package backup

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// This file keeps a slow disk from delaying or failing the restore of a guest that has kept its memory.

const (
	// moveFlushWait is how long a guest stays paused for the flush of its disks in a planned move.
	moveFlushWait = time.Second
	// afterStall is the time that QEMU has to finish a restore once a stalled disk responds again.
	afterStall = 20 * time.Second
)

// promote hands the frozen disks to a guest that is about to resume. keepDisks completes that once the guest runs.
//
// A planned move first tries to flush the disks, because the previous host can take the guest back if that fails.
func (s *standby) promote(planned bool) error {
	if len(s.hello.Disks) == 0 {
		return nil
	}
	if planned {
		flushing, done := s.untilDone(moveFlushWait)
		s.set.work.Go(func() {
			defer done()
			_, _ = s.disks.Flush() // Keep fails if data was lost.
		})
		<-flushing.Done()
	}
	if err := s.disks.Check(); err != nil {
		return err
	}
	if err := s.set.node.Disks().PromotionOf(s.hello.Session).Store(true); err != nil {
		s.log.Warn("failed to record the failover in run_dir; waiting for the disk instead", "err", err)
		return s.disks.Sync()
	}
	s.set.node.Flushing.Store(s.hello.Domain, true)
	return s.disks.Keep()
}

// resumeContext limits the time that QEMU may take to resume the guest from promoted disks.
func (s *standby) resumeContext() (context.Context, context.CancelFunc) {
	return timeoutAfterStall(context.WithoutCancel(s.ctx), func() {
		_ = s.disks.Sync() // This only waits for the device. A failure is reported when the disks are closed.
	})
}

// timeoutAfterStall returns a context that expires after restoreTimeout, plus the time that awaitDisk takes. QEMU opens
// the disks during a restore, and giving up on it would destroy the only copy of the guest's memory.
func timeoutAfterStall(parent context.Context, awaitDisk func()) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() {
		defer cancel(context.DeadlineExceeded)
		if wait.Sleep(ctx, restoreTimeout-afterStall) == nil {
			awaitDisk()
			_ = wait.Sleep(ctx, afterStall) // The context ends either way.
		}
	}()
	return ctx, func() { cancel(nil) }
}
