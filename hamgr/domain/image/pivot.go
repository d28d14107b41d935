package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// A block job can be abandoned at no loss until its pivot is requested. Afterwards it cannot be aborted, and QEMU ends
// it only at a moment when nothing is left to copy, which never comes under steady writes on a slow device. The pivot
// is therefore requested only while the guest is paused and the job has caught up.

const (
	// drainLimit is how long a paused guest waits for the job to catch up. The rest of 2 s is for the pivot.
	drainLimit = time.Second
	// drainPoll is the interval at which libvirt is asked meanwhile.
	drainPoll = 20 * time.Millisecond
	// paceWindow is the time over which a job's speed is measured. It is also the least time between two pauses.
	paceWindow = 3 * time.Second
	// copyUnit is the least that QEMU usually copies for one write of the guest, in bytes.
	copyUnit = 64 << 10
	// maxPauses is how often a guest is paused in vain before its job is given up.
	maxPauses = 10
	// cancelLimit is how long such a job may take to end.
	cancelLimit = time.Minute
)

// ErrNeverCaughtUp means that a block job was given up after maxPauses. The guest stays on its present image.
var ErrNeverCaughtUp = fmt.Errorf("the copy did not catch up during %d pauses of the guest, because the storage is too slow; "+
	"the guest keeps its present image, and nothing is lost", maxPauses)

// ErrTooLong means that a block job was given up because of its deadline. The guest stays on its present image.
var ErrTooLong = errors.New("it would take too long, or the guest's writes would have to be limited")

// withDevices calls f after all earlier calls to the guest's QEMU have returned. Once f has started, it runs to its
// end, even if the caller stops waiting.
type withDevices = func(f func(blockDevices) error) error

// Block jobs reach a guest through these functions. Tests replace them, because libvirt's test driver has neither a QEMU
// nor block jobs.
var (
	monitorOf = guestHost.Monitor

	disksOf = func(ctx context.Context, h guestHost, name, operation string) withDevices {
		return func(f func(blockDevices) error) error {
			return h.WithDomain(ctx, name, operation, func(d *libvirt.Domain) error { return f(d) })
		}
	}

	diskStateOf = func(ctx context.Context, h *virt.Host, name, target string) (diskState, error) {
		return newLibvirtDisk(h, name, target, nil).state(ctx)
	}
)

// jobProgress is the state of a block job at one time.
type jobProgress struct {
	at         time.Time
	done, left uint64 // in bytes
	ready      bool   // it has caught up once, so QEMU would accept a pivot
}

// runOrGiveUp is runBlockJob, but cancels a job that fails with ErrNeverCaughtUp.
func runOrGiveUp(ctx context.Context, h guestHost, name string, job blockJob) error {
	failure := runBlockJob(ctx, h, name, job)
	if !errors.Is(failure, ErrNeverCaughtUp) {
		return failure
	}
	scan, err := job.scanOf(ctx, h, name)
	if err == nil {
		err = job.cancel(ctx, disksOf(ctx, h, name, job.operation), scan.Cancel)
	}
	if err != nil {
		return fmt.Errorf("%w; cancel the block job: %w", failure, err)
	}
	return failure
}

// cancel ends a ready job without a pivot. libvirt's abort lets such a job catch up first, so force must end it. libvirt
// is still told first, so that it expects no pivot.
func (job blockJob) cancel(ctx context.Context, withDisks withDevices, force func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, cancelLimit)
	defer cancel()
	abort := func(d blockDevices) error { return d.BlockJobAbort(job.disk, libvirt.DOMAIN_BLOCK_JOB_ABORT_ASYNC) }
	if err := withDisks(abort); err != nil {
		return err
	}
	if err := force(ctx); err != nil {
		return err
	}
	return wait.Poll(ctx, blockJobPoll, func() (bool, error) {
		err := withDisks(func(d blockDevices) error {
			_, err := job.measure(d)
			return err
		})
		if errors.Is(err, errBlockJobGone) {
			return true, nil
		}
		return false, err
	})
}

// finish follows a running job, and returns after its pivot. It limits the guest's writes if the job cannot keep up.
// The caller must lift that limit with releaseAfter. Errors: ErrNeverCaughtUp and ErrTooLong, after which the job is
// still running.
func (job blockJob) finish(ctx context.Context, withDisks withDevices) error {
	var p pace
	cleanUp, pauses := job.cleanUp, 0
	return wait.Poll(ctx, blockJobPoll, func() (bool, error) {
		var now jobProgress
		if err := withDisks(func(d blockDevices) (err error) {
			now, err = job.observe(d)
			return err
		}); err != nil {
			return false, err
		}
		if now.ready && cleanUp != nil { // After the pivot, no record would remind a later daemon to do this.
			cleanUp()
			cleanUp = nil
		}

		limit, changed := p.update(now)
		if p.mayPause(now) {
			if pivoted, err := job.tryPivot(withDisks); pivoted || err != nil {
				return pivoted, err
			}
			if pauses++; pauses == maxPauses {
				return false, ErrNeverCaughtUp
			}
			p.paused = time.Now()
		}
		if !job.deadline.IsZero() && (limit > 0 || p.end(now).After(job.deadline)) {
			return false, ErrTooLong
		}
		if !changed {
			return false, nil
		}
		return false, withDisks(func(d blockDevices) error {
			_ = limitWrites(d, job.disk, limit) // libvirt cannot limit every disk, and the job may well end without that.
			return resume(d)                    // in case limitWrites could not end its pause
		})
	})
}

func (job blockJob) observe(d blockDevices) (jobProgress, error) {
	p, err := job.measure(d)
	if err != nil || p.ready {
		return p, err
	}
	disk, err := liveDisk(d, job.disk)
	p.ready = disk.Mirror != nil && disk.Mirror.Ready != ""
	return p, err
}

// measure is observe, but finds the job ready only if nothing is left.
func (job blockJob) measure(d blockDevices) (jobProgress, error) {
	info, err := d.GetBlockJobInfo(job.disk, 0)
	if err != nil {
		return jobProgress{}, err
	}
	if info.Type != job.kind {
		return jobProgress{}, errBlockJobGone
	}
	if job.progress != nil && info.End > 1 { // libvirt reports a length of 1 during the scan.
		job.progress(info.Cur, info.End)
	}
	left := max(info.End, info.Cur) - info.Cur // libvirt reports at least 1 until the job is ready.
	return jobProgress{at: time.Now(), done: info.Cur, left: left, ready: left == 0}, nil
}

// tryPivot pauses the guest, completes the job if it catches up in time, and resumes the guest.
func (job blockJob) tryPivot(withDisks withDevices) (bool, error) {
	if job.beforePivot != nil {
		if err := job.beforePivot(); err != nil {
			return false, err
		}
	}
	err := withDisks(func(d blockDevices) error { // In one call, so that no other job resumes the guest in between.
		deadline := time.Now().Add(drainLimit)
		return whilePaused(d, func() error { return job.pivotBy(d, deadline) })
	})
	if errors.Is(err, errNotCaughtUp) {
		return false, nil
	}
	return err == nil, err
}

var errNotCaughtUp = errors.New("the block job has not caught up")

// pivotBy completes the job of a paused guest as soon as nothing is left to copy. Errors: errNotCaughtUp.
func (job blockJob) pivotBy(d blockDevices, deadline time.Time) error {
	for {
		p, err := job.measure(d)
		if err != nil {
			return err
		}
		if p.left == 0 {
			// libvirt may not know yet that the job is ready.
			if err := job.pivot(d, p); !virt.HasCode(err, libvirt.ERR_BLOCK_COPY_ACTIVE) && !errors.Is(err, errNotCaughtUp) {
				return err
			}
		}
		if !p.at.Before(deadline) {
			return errNotCaughtUp
		}
		time.Sleep(drainPoll)
	}
}

// pivot completes a job that had nothing left to copy at p. Errors: errNotCaughtUp.
func (job blockJob) pivot(d blockDevices, p jobProgress) error {
	if job.afterPivot == nil {
		return d.BlockJobAbort(job.disk, libvirt.DOMAIN_BLOCK_JOB_ABORT_PIVOT)
	}

	// QEMU also flushes the destination during the pivot, but a failure can no longer be answered by a cancellation then.
	if err := flushPaused(d); err != nil {
		return err
	}
	if now, err := job.measure(d); err != nil || now.left > 0 || now.done != p.done {
		return cmp.Or(err, errNotCaughtUp)
	}
	if err := d.BlockJobAbort(job.disk, libvirt.DOMAIN_BLOCK_JOB_ABORT_PIVOT); err != nil {
		return err
	}
	job.afterPivot()
	return nil
}

// flushPaused flushes all images of a paused guest. QEMU does that for each stop command.
func flushPaused(d restrainable) error {
	state, _, err := d.GetState()
	if err == nil && state == libvirt.DOMAIN_PAUSED {
		_, err = d.QemuMonitorCommand(`{"execute":"stop"}`, libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
	}
	return err
}

// pace decides from a job's progress when to pause the guest, and how far to limit its writes.
type pace struct {
	start  jobProgress // of the present window
	copied uint64      // bytes per second in the previous window
	limit  uint64      // writes per second; 0 for none
	paused time.Time   // when the last pause ended
}

// update returns the limit for the guest's writes. It is tightened after each window in which the job has gained
// little on the guest, and relaxed after one in which it has gained much, up to half of the job's speed. It is lifted
// while the job stands still, because the guest is not to blame for that.
func (p *pace) update(now jobProgress) (limit uint64, changed bool) {
	if p.start.done == 0 && p.start.left <= 1 { // The job's length is unknown until its scan has ended.
		p.start = now
	}
	elapsed := now.at.Sub(p.start.at)
	if elapsed < paceWindow {
		return p.limit, false
	}

	before, copied := p.limit, max(now.done, p.start.done)-p.start.done
	p.copied = uint64(float64(copied) / elapsed.Seconds())
	switch {
	case copied == 0:
		p.limit = 0
	case now.left+copied/4*3 <= p.start.left:
		p.limit = max(p.limit, min(2*p.limit, p.copied/copyUnit/2))
	case now.left+copied/4 <= p.start.left:
	case p.limit == 0:
		p.limit = max(1, p.copied/copyUnit/2)
	default:
		p.limit = max(1, min(p.limit, p.copied/copyUnit)/2)
	}
	p.start = now
	return p.limit, p.limit != before
}

// end estimates when the job will have copied what is left. QEMU counts that in whole units of copying, so scattered
// writes count for what they cost. It returns the present time while the speed is unknown.
func (p *pace) end(now jobProgress) time.Time {
	if p.copied == 0 {
		return now.at
	}
	const forever = 1 << 30 // in seconds
	return now.at.Add(time.Duration(min(now.left/p.copied, forever)) * time.Second)
}

// mayPause reports whether the job is likely to catch up with a paused guest in half of drainLimit.
func (p *pace) mayPause(now jobProgress) bool {
	soon := float64(now.left) <= float64(p.copied)*drainLimit.Seconds()/2
	return now.ready && soon && now.at.Sub(p.paused) >= paceWindow
}
