package replication

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/trace"
	"github.com/hamgr/hamgr/hamgr/agent/virsh"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// captureTimeout limits the wait for QEMU's checkpoint (invariant I6).
	captureTimeout = 5 * time.Second
	// QEMU counts as hung after watchdogTicks ticks, which is less than captureTimeout.
	watchdogTick, watchdogTicks = 500 * time.Millisecond, 8
	// disarmTimeout limits the wait for QEMU to stop its checkpoints.
	disarmTimeout = 5 * time.Second
	// maxKeptInput is how many copies of incoming packets the backup host may hold before epochs become shorter.
	maxKeptInput = 1024
	// longEpoch is the length from which an epoch without output suggests that the guest will stay quiet.
	longEpoch = 300 * time.Millisecond
	// smallCheckpoint is the size in bytes below which a slow checkpoint indicates a busy host, to whose load shorter
	// epochs would only add. A link of 1 Gbit/s carries that much in about one default epoch.
	smallCheckpoint = 4 << 20
)

// checkpoints is the mode that replicates memory and disks. It pauses the guest at the end of each epoch.
type checkpoints struct {
	modeBase
	input     *inputCopies
	virsh     virshGuard
	throttled *atomic.Bool // receives whether the operator should be told about flow control

	source      source     // nil until the memory has been copied
	hangs       *hangWatch // covers the waits for source
	waits       *storageWaits
	running     <-chan resumption // see expectResumption
	timer       epochTimer
	flow        flowControl
	infoAtPanic virt.Info // see panicNeedsMemory

	resumed     time.Time     // when the guest started running in the latest epoch
	stopped     time.Time     // when QEMU was asked for the latest checkpoint; zero before the first
	flushed     time.Time     // when QEMU had stopped the guest for that checkpoint, and flushed its disks
	saved       time.Time     // when that checkpoint had been read, and its commit began
	staysPaused bool          // flow control keeps the guest paused until that checkpoint is committed
	stalled     time.Duration // how long that checkpoint has waited for stalled storage
	commitTime  time.Duration // how long the latest commit took
	keptInput   uint64        // the packets that the backup host held at that commit
}

// virshGuard is the part of virsh.Guard that checkpoints uses.
type virshGuard interface {
	Await(ctx context.Context, limit time.Duration) time.Duration
}

// resumption is the time at which the guest was seen running again, or the reason why it was not.
type resumption struct {
	at  time.Time
	err error
}

// Copy sends all of the guest's memory, and starts the first epoch.
func (c *checkpoints) Copy() error {
	defer c.endTurn()
	if err := checkReplugging(c.link, c.node.Libvirt.Monitor(c.policy.Domain).Execute); err != nil {
		return c.rootCause(err)
	}
	if err := c.copyMemory(); err != nil {
		return c.rootCause(err)
	}
	c.expectResumption(c.disks.BlockHandshakes())
	// A device may have been attached during the disk sync. From now on, QEMU refuses that.
	if err := checkDevices(c.link); err != nil {
		return c.rootCause(err)
	}
	cpus := findVCPUs(c.info.PID)
	context.AfterFunc(c.ctx, cpus.close)
	c.timer.guestIdle = cpus.idle
	c.timer.pacer = pacing.Pacer{Epoch: c.policy.Epoch, MaxQuiet: c.node.QuietEpoch}
	c.timer.pacer.Start(time.Now())
	c.workers.Go(c.watchHangs)
	return nil
}

func (c *checkpoints) watchHangs() {
	// A failover would revive a large guest that has shut down, and whose QEMU is still exiting.
	if err := c.hangs.await(); err != nil && !guestwatch.ExitsWithin(c.ctx, c.qemu, 0) {
		c.abort(err)
	}
}

// noteStall accounts for storage that has delayed the start of a checkpoint. It counts like a slow link, unless the
// backup host has waited for storage too: the guest has then sat out the stall in order to keep its replica.
func (c *checkpoints) noteStall() {
	d := c.hangs.stallOfCall()
	if d == nil {
		return
	}
	c.stalled, c.limit.stall = time.Since(c.stopped), d.cause
	if d.useless != "" {
		c.limit.renew()
	}
}

// expectResumption waits in the background for the proof that QEMU has resumed the guest. Incoming packets wait for
// that proof, but the commit does not. It calls done when the wait has ended.
func (c *checkpoints) expectResumption(done func()) {
	running, resumeInput := make(chan resumption, 1), c.input.resumer()
	c.running = running
	c.workers.Go(func() {
		err := c.hangs.calls.During(func() error { return c.source.WaitRequest(c.ctx) })
		done()
		if err == nil {
			resumeInput()
		}
		running <- resumption{time.Now(), err}
	})
}

// Run returns when the epoch is over, and QEMU can take a checkpoint. The epoch of a suspended guest lasts until it is
// resumed.
func (c *checkpoints) Run() error {
	if sent := c.timer.firstOutput; !sent.IsZero() {
		c.stats.output(time.Since(sent))
	}
	err := c.runEpoch()
	c.seen, _ = c.cluster.Policy()
	return c.rootCause(err)
}

// runEpoch waits for the start of the epoch, for its end, and for a guest that can be captured.
func (c *checkpoints) runEpoch() error {
	guest := <-c.running
	if guest.err != nil {
		return guest.err
	}
	c.beginEpoch(guest.at)
	if err := c.awaitEnd(); err != nil {
		return err
	}
	c.disks.AwaitCredit(c.flow.longestRun() - time.Since(c.resumed))
	return c.awaitVirsh(c.awaitCapturable, c.suspension.byUser)
}

// awaitVirsh waits until the guest can be captured while no virsh command for it is running. Such a command may change
// the guest's state, so capturable is called again after each. The limit starts again if the guest has been suspended.
func (c *checkpoints) awaitVirsh(capturable func() error, suspended func() bool) error {
	for left := virsh.MaxDelay; ; {
		if err := capturable(); err != nil {
			return err
		}
		waited := c.virsh.Await(c.ctx, min(left, c.flow.longestRun()-time.Since(c.resumed)))
		if waited == 0 {
			return nil
		}
		if left -= waited; suspended() {
			left = virsh.MaxDelay
		}
	}
}

// beginEpoch accounts for the previous checkpoint, whose pause ended at the given time.
func (c *checkpoints) beginEpoch(resumed time.Time) {
	c.resumed, c.timer.pacer.MaxBusy = resumed, c.flow.longestBurst(c.info.MemoryBytes)
	if c.stopped.IsZero() {
		return
	}
	paused := resumed.Sub(c.stopped)
	c.stats.capture(c.timer.firstOutput, c.stopped, c.flushed, c.saved)
	c.stats.epoch(paused, c.commitTime, c.timer.endedIdle, c.checkpoint)
	slow := c.checkpoint.Pages.Bytes() >= smallCheckpoint && max(paused, c.commitTime) > c.timer.pacer.Epoch
	c.timer.next(resumed, paused, slow || c.keptInput > maxKeptInput)
}

// awaitEnd waits until the next checkpoint is due. A new policy, a large amount of disk writes or the checkpoint's budget
// ends the epoch early.
func (c *checkpoints) awaitEnd() error {
	policy, changed := c.cluster.Policy()
	if policy != c.seen {
		return nil
	}
	ctx, cancel := wait.WithEvents(c.ctx, changed, c.disks.CommitDue())
	defer cancel()
	if c.flow.longest > 0 {
		defer time.AfterFunc(time.Until(c.resumed.Add(c.flow.longest)), cancel).Stop()
	}
	if c.flow.slice > 0 { // The guest is throttled, and may run only for its time slice.
		_ = wait.Sleep(ctx, time.Until(c.resumed.Add(c.flow.slice)))
	} else if err := c.timer.await(ctx); err != nil {
		return err
	}
	return c.ctx.Err()
}

// Capture reads the epoch's pages and the device state into memory, and starts sending them. To keep the pause short,
// the guest is resumed while QEMU is still writing the device state. If that fails, its output simply stays held.
func (c *checkpoints) Capture(e *protocol.Epoch, stopped func() error) error {
	ctx, cancel := c.hangs.limit()
	defer cancel()
	defer c.waits.begin()()

	unblock := c.disks.BlockHandshakes()
	c.disks.LiftLimit() // No wait may follow before the pause, because the guest now writes at full speed.
	defer c.disks.RestoreLimit()
	c.checkpoint.Reset(e.Number)
	c.sender.Begin(c.checkpoint)
	c.stopped, c.staysPaused, c.stalled = time.Now(), false, 0
	c.source.SetQuiet(c.timer.firstOutput.IsZero() && c.ran() >= longEpoch)
	boundary, suspended := c.event(trace.Boundary, e.Number), false
	onStopped := func() error {
		c.flushed = time.Now()
		c.noteStall()
		c.flow.diskBytes, c.flow.unsent = c.disks.PendingBytes(), c.disks.Unsent()
		c.unsent.Store(int64(c.flow.unsent))
		err := stopped()
		c.checkpoint.DiskWrites = e.DiskWrites
		c.faults.Stopped(e.DiskWrites > 0)
		return err
	}
	onSaved := func() error {
		c.staysPaused = !e.Order.Moving && c.flow.holds(c.checkpoint.Pages.Bytes(), c.ran())
		if e.Order.Moving || c.staysPaused {
			return nil
		}
		suspended = c.suspension.byUser()
		return c.source.Resume()
	}
	err := c.hangs.calls.During(func() error { return c.source.Checkpoint(ctx, c.checkpoint, onStopped, onSaved) })
	if err == nil && !e.Order.Moving && !c.staysPaused {
		c.expectResumption(unblock)
	} else {
		unblock()
	}

	c.suspension.restore(suspended)
	if err != nil {
		return c.rootCause(err)
	}

	c.limit.throttled = c.staysPaused
	c.timer.follow(e.Order)
	boundary.Asked, boundary.Time, boundary.Queued = c.stopped, c.flushed, e.InputQueued
	c.node.Trace.Write(boundary)
	return nil
}

// ran returns how long the guest ran in the epoch that is being captured or committed.
func (c *checkpoints) ran() time.Duration { return c.stopped.Sub(c.resumed) }

// Commit sends the rest of the checkpoint, and waits for the backup host. It then resumes a throttled guest.
func (c *checkpoints) Commit(e *protocol.Epoch) (err error) {
	c.saved = time.Now()
	if err := c.disks.AwaitSent(e.Number); err != nil {
		return err
	}
	if err := c.faults.Approve(c.checkpoint.DeviceState()); err != nil {
		return err
	}
	if err := c.sender.Ship(c.ctx, c.checkpoint); err != nil {
		return fmt.Errorf("backup host %s: %w", c.policy.Backup, err)
	}

	releaseEarly(c.output)
	if e.Answer, err = c.awaitCommit(c.checkpoint, e.Number); err != nil {
		return err
	}

	now := time.Now()
	c.commitTime, c.keptInput = now.Sub(c.saved), e.Answer.Kept
	transfer := now.Sub(c.stopped) - c.stalled
	c.flow.carried(uint64(c.checkpoint.Bytes()), transfer)
	c.flow.committed(now, c.checkpoint.Pages.Bytes(), c.ran(), transfer, c.staysPaused)
	throttled := c.flow.lasting(now)
	c.throttled.Store(throttled)
	c.stats.Update(func(s *apiv1.Stats) { s.Throttled = throttled })
	if c.staysPaused {
		return c.resume(c.suspension.byUser())
	}
	return nil
}

// Resume resumes a guest whose planned move has failed.
func (c *checkpoints) Resume() error { return c.rootCause(c.resume(c.suspension.reported)) }

func (c *checkpoints) resume(suspendedByUser bool) error {
	c.staysPaused = false
	unblock := c.disks.BlockHandshakes()
	err := c.source.Resume()
	if err == nil {
		c.expectResumption(unblock)
	} else {
		unblock()
	}
	c.suspension.restore(suspendedByUser)
	return err
}

// leave stops QEMU's checkpoints, which resumes a paused guest.
func (c *checkpoints) leave() {
	c.abort(nil)
	if c.source != nil {
		c.disarm()
	}
	if errors.Is(context.Cause(c.ctx), errPanicked) {
		c.preserveMemory()
	}
}

func (c *checkpoints) disarm() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), disarmTimeout)
	defer cancel()
	suspended := c.suspension.byUser()
	if c.staysPaused { // Unlike Disarm, this also works while libvirt is down.
		_ = c.source.Resume()
	}
	err := c.source.Disarm(ctx)
	c.process.stuck = err != nil || c.node.Libvirt.RestorePanicAction(ctx, c.policy.Domain) != nil
	if err != nil && !errors.Is(err, errCannotDisarm) {
		c.log.Warn("QEMU did not leave its replication session", "err", err)
		c.cluster.Report(c.command(core.Trouble, "QEMU is not responding, and the guest may be frozen"), nil)
	}
	if c.staysPaused {
		c.staysPaused = false
		c.stats.otherPause(time.Since(c.stopped))
	}
	c.suspension.restore(suspended)
}

func (c *checkpoints) moving() bool {
	o, _ := c.cluster.Policy()
	return o != nil && o.Moving
}
