package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage"
)

const (
	// restoreTimeout detects a QEMU that hangs. It is long because many guests may be restored at the same time.
	restoreTimeout = time.Minute
	// settleInterval is the pause between two attempts to make a restored guest a persistent domain.
	settleInterval = 5 * time.Second
	// tellTimeout limits the report of a failed restore. The guest's job or the next process would report it too.
	tellTimeout = 10 * time.Second
	// moveFlushWait is how long a guest stays paused for the flush of its disks in a planned move.
	moveFlushWait = time.Second
	// afterStall is the time that QEMU has to finish a restore once a stalled disk responds again.
	afterStall = 20 * time.Second
)

// restore is one attempt to run a guest from its replica, and implements protocol.Restorer. It runs in the slot's
// goroutine.
type restore struct {
	*replica
	slot  *slot
	order core.Protection

	nics    []virt.NIC
	gate    *bufferqdisc.Gate // nil if the guest's output needs no lease
	replies hostnet.Replies
	guest   qemu      // the QEMU that has resumed the guest; nil if the guest was booted
	loaded  time.Time // when that QEMU had loaded the guest's state

	running    chan struct{}   // closed when the guest runs
	replay     context.Context // of the delivery of its incoming packets
	stopReplay context.CancelFunc
	replaying  sync.WaitGroup
	delivered  time.Time // when the guest had received them; valid after replaying.Wait

	promoted bool // the disks were promoted for a boot
	tried    bool // libvirt was asked to boot the guest
	booted   bool // the boot has succeeded
}

// run hands the guest to the owner as soon as it runs, and only then makes it an ordinary domain, which can take long.
// It returns false if the restore has failed and the managers could not be told.
func (x *restore) run() (reported bool) {
	o, received := x.order, time.Now()
	x.disconnect() // The previous primary checks its connection before it releases late output.
	x.node.Notes.Alone(o)
	x.running = make(chan struct{})
	x.replay, x.stopReplay = context.WithCancel(context.WithoutCancel(x.ctx))
	defer x.stopReplay()
	c := protocol.Restore(o, x)
	c.Time = time.Now()
	if c.Kind != core.Restored {
		return x.reportFailed(c)
	}
	x.restored = true
	x.watchReplies()
	close(x.running)
	defer time.AfterFunc(restoreTimeout, x.stopReplay).Stop()
	x.node.Addresses.Store(x.hello.Domain, x.usedAddresses())
	x.host.owner.Restored(o, x.gate, c)
	x.log.Info(c.Cause, "generation", o.Generation)
	x.host.work.Go(func() { x.announce(c.Time) })
	x.settle(c.Time)
	x.replaying.Wait()
	x.host.work.Go(func() { x.record(received, c) })
	return true
}

func (x *restore) reportFailed(c core.Command) (reported bool) {
	retriable := x.hello.Boot && !x.booted && x.disks.Check() == nil // The disks still have every acknowledged write.
	if retriable && c.Kind == core.GiveBack && knowsStale(x.node.Cluster.State()) {
		c.Spare = x.order.NotBooted(c.Cause)
	}
	x.node.Flushing.Delete(x.hello.Domain)
	x.log.Error("the guest could not be restored", "err", c.Cause)
	x.replies.Close()
	if x.gate != nil {
		x.gate.Abandon()
	}
	ctx, cancel := x.untilDone(tellTimeout)
	defer cancel()
	err := x.node.Tell(ctx, c)
	return err == nil || core.Refused(err)
}

// untilDone returns a context that does not end when the daemon stops, because that would terminate the guest.
func (x *restore) untilDone(limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(x.ctx), limit)
}

// Restore runs the guest from the last commit, and describes that for the log.
func (x *restore) Restore(core.Protection) (from string, err error) {
	if x.hello.Boot {
		return x.startFromDisks()
	}
	return x.resume()
}

// End stops whatever a failed restore has started, and releases the replica.
func (x *restore) End() (err error) {
	x.stopReplay()
	x.replaying.Wait()
	if x.tried {
		ctx, cancel := virt.WhileProgressing(context.WithoutCancel(x.ctx), x.hello.Domain, restoreTimeout)
		defer cancel()
		err = standby.EndBooted(ctx, x.node.Libvirt, x.hello.Domain, x.hello.UUID)
	}
	if err == nil && x.promoted && (!x.booted || x.order.BootsSpare(x.node.Name)) { // The boot can be tried again.
		if err := x.disks.Return(); err != nil { // It stays a primary copy, which can be booted too.
			x.log.Warn("failed to turn the guest's disks back into a replica", "err", err)
		}
	}
	x.slot.become(releasing, x.replica)
	return x.release(err)
}

// installGate puts a gate before the guest's taps if its output depends on a lease.
func (x *restore) installGate() (err error) {
	if protocol.Leased(x.order) {
		x.gate, err = bufferqdisc.NewGate(x.hello.Domain, node.Taps(x.nics), x.node.LeaseOf(x.hello.Domain))
	}
	return err
}

// resume loads the last checkpoint into the standby. The gate is installed before the taps come up.
func (x *restore) resume() (from string, err error) {
	x.nics = x.standby.NICs
	x.holdInput()
	x.watchReplies()
	start := time.Now()
	if err := x.installGate(); err != nil {
		return "", err
	}
	memory := x.memory.Load()
	if memory == nil {
		return "", storage.ErrEmpty
	}
	x.qemu.MakeEssential()
	if err := memory.Freeze(x.order.Generation); err != nil {
		return "", err
	}
	epoch, _ := memory.Committed()
	if err := x.promote(x.moving.Load()); err != nil {
		return "", err
	}
	ctx, cancel := x.resumeContext()
	defer cancel()
	if x.order.Suspended {
		if err := x.qemu.StaySuspended(ctx); err != nil {
			x.log.Warn("failed to keep the guest suspended; it will run", "err", err)
		}
	}
	activated := time.Now()
	if err := x.qemu.Activate(ctx, func(w io.Writer) error { return x.preload.writeRest(w, memory) }); err != nil {
		return "", err
	}
	x.guest, x.loaded = x.qemu, activated.Add(x.standby.Timing.Taps+x.standby.Timing.Stream)
	x.trace(trace.Restored, epoch)
	return fmt.Sprintf("restored epoch %d in %d ms", epoch, time.Since(start).Milliseconds()), nil
}

// restoreImage returns the parts of the last commit that are not already in QEMU's RAM files.
func restoreImage(r *storage.Replica) colo.RestoreImage {
	image := colo.RestoreImage{
		Configuration: r.Layout().Configuration, Pages: r.OtherPages, DeviceState: r.DeviceState(), Run: true,
	}
	for _, b := range r.Layout().Blocks {
		image.Blocks = append(image.Blocks, colo.Block{Name: b.Name, Size: b.Size})
	}
	return image
}

// startFromDisks resumes a guest that has arrived by live migration, and otherwise boots it.
func (x *restore) startFromDisks() (from string, err error) {
	start := time.Now()
	x.host.endSnapshotsOf(x.hello.Domain)
	epoch, err := x.disks.Committed()
	if err == nil {
		err = x.disks.Freeze(x.order.Generation)
	}
	if err != nil {
		return "", err
	}
	switch migrated, err := x.arrived(); {
	case err != nil:
		return "", err
	case migrated != nil:
		if err := x.resumeMigrated(migrated); err != nil {
			return "", err
		}
		from = "moved with its memory; it went on"
	default:
		x.promoted = true
		if err := x.disks.Sync(); err != nil { // A guest that boots will only flush its own writes.
			return "", err
		}
		from = fmt.Sprintf("booted from its disks as of epoch %d; they were durable after %d ms, and it began to boot",
			epoch, time.Since(start).Milliseconds())
		if x.order.BootsSpare(x.node.Name) {
			from = x.order.BootedSpare() + "; it began to boot"
		}
		if err := x.boot(); err != nil {
			return "", err
		}
	}
	x.trace(trace.Restored, epoch)
	return fmt.Sprintf("%s after %d ms", from, time.Since(start).Milliseconds()), nil
}

// boot starts the guest. The gate is up before its firmware has finished, and it has no connections to replay.
func (x *restore) boot() (err error) {
	ctx, cancel := x.untilDone(restoreTimeout + x.hello.AllocationTime())
	defer cancel()
	spec := specOf(x.current(), x.disks)
	spec.RollsBack = rollsBack(x.order, x.node.Name)
	x.nics, err = x.host.Boot(ctx, x.node.Libvirt, spec)
	x.tried, x.booted = !errors.Is(err, virt.ErrBusy), err == nil
	if err != nil {
		return err
	}
	if protocol.Leased(x.order) && x.nics == nil {
		return errors.New("libvirt did not report its tap devices")
	}
	if err := x.installGate(); err != nil {
		return err
	}
	x.host.owner.Restoring(x.order, x.nics, nil)
	return nil
}

// resumeMigrated connects a migrated guest to the network and resumes it.
func (x *restore) resumeMigrated(d *standby.Standby) error {
	if err := x.promote(true); err != nil {
		return err
	}
	ctx, cancel := x.resumeContext()
	defer cancel()
	x.nics, x.guest = d.NICs, d
	if err := x.installGate(); err != nil {
		return err
	}
	x.host.owner.Restoring(x.order, x.nics, nil)
	if err := input.Clear(node.Taps(x.nics)); err != nil {
		return err
	}
	if err := d.Continue(ctx); err != nil || !x.order.Suspended {
		return err
	}
	if err := x.node.Libvirt.Suspend(ctx, x.hello.Domain); err != nil {
		x.log.Warn("failed to keep the guest suspended; it is running", "err", err)
	}
	return nil
}

// settle makes a guest that has been running since the given time an ordinary domain.
func (x *restore) settle(since time.Time) {
	if !x.hello.Boot {
		if last := x.committed.Load(); last != nil {
			x.host.owner.Stood(x.hello.Domain, since.Sub(*last))
		}
		x.log.Info("the guest is running", "took", fmt.Sprintf("%+v", x.standby.Timing))
		if err := x.node.Libvirt.FinishSleep(x.ctx, x.hello.Domain); err != nil {
			x.log.Warn("failed to complete the guest's suspend to RAM; if it hangs, run virsh reset", "err", err)
		}
	}
	if x.guest != nil {
		x.completePromotion() // This must precede the persistent definition, which lets libvirt boot from these disks.
		x.makePersistent()
	}
	x.installNext()
}

// makePersistent defines the guest in libvirt, which would otherwise forget it when it shuts down, or would start it from
// outdated disks. It therefore retries until this daemon stops, and the next one continues.
func (x *restore) makePersistent() {
	_ = wait.Until(x.ctx, settleInterval, func() bool {
		err := x.guest.Settle(context.WithoutCancel(x.ctx))
		if err == nil || errors.Is(err, virt.ErrNoDomain) {
			return true
		}
		x.log.Warn("failed to make the restored guest a persistent domain; retrying", "err", err)
		return false
	})
}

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
