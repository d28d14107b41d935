package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// moveFlushWait is how long a guest stays paused for the flush of its disks in a planned move.
	moveFlushWait = time.Second
	// afterStall is the time that QEMU has to finish a restore once a stalled disk responds again.
	afterStall = 20 * time.Second
)

// promote hands the frozen disks to a guest that is about to resume, without waiting for a slow device.
// completePromotion makes that durable once the guest runs.
//
// A planned move first tries to flush the disks, because the previous host can take the guest back if that fails.
func (x *restore) promote(planned bool) error {
	if len(x.hello.Disks) == 0 {
		return nil
	}
	if planned {
		flushing, done := x.untilDone(moveFlushWait)
		x.host.work.Go(func() {
			defer done()
			_, _ = x.disks.Flush() // Keep fails if data was lost.
		})
		seeding, cancel := context.WithTimeout(x.ctx, lastPassWait)
		defer cancel()
		x.seeder.Finish(seeding) // If that takes too long, the resync compares checksums.
		<-flushing.Done()
	}

	if err := x.disks.Check(); err != nil {
		return err
	}
	if err := x.node.Disks().PromotionOf(x.hello.Session).Store(true); err != nil {
		x.log.Warn("failed to record the failover in run_dir; waiting for the disk instead", "err", err)
		return x.disks.Sync()
	}
	x.node.Flushing.Store(x.hello.Domain, true)
	return x.disks.Keep()
}

// completePromotion flushes the disks that the guest has resumed from. The guest flushes its own writes from then on.
//
// A failure raises an alarm and starts a new timeline, so that no host deletes its older but intact copy.
func (x *restore) completePromotion() {
	n := x.node
	defer n.Flushing.Delete(x.hello.Domain)
	err := x.disks.Sync()
	if err == nil {
		_ = n.Disks().PromotionOf(x.hello.Session).Remove() // A leftover record is still true.
		return
	}
	x.log.Error("the restored guest's disks may have lost acknowledged writes", "err", err)
	x.reportAsPrimary(fmt.Sprintf("its disks on %s may have lost acknowledged writes during the failover (%v). "+
		"Check its file systems; older copies on other hosts are kept", n.Name, err), core.DisksNewest, core.Trouble)
}

// resumeContext limits the time that QEMU may take to resume the guest from promoted disks.
func (x *restore) resumeContext() (context.Context, context.CancelFunc) {
	restoring, cancel := context.WithCancel(context.WithoutCancel(x.ctx))
	ctx, _ := timeoutAfterStall(restoring, func() {
		_ = x.disks.Sync() // This only waits for the device. A failure is reported when the disks are closed.
		x.newShareWait(restoring).run(restoring)
	})
	return ctx, cancel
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

// lastPassWait is how long a moving guest stays paused for the last pass of its seed.
const lastPassWait = 300 * time.Millisecond
