package image

import (
	"context"
	"errors"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// blockJobPoll is the interval at which libvirt is asked for the progress of a block job.
const blockJobPoll = 200 * time.Millisecond

// errBlockJobGone means that a block job ended before the guest was switched to its destination.
var errBlockJobGone = errors.New("the block job failed or was cancelled; check that the destination has free space")

// blockDevices is the part of libvirt.Domain that follows and completes block jobs.
type blockDevices interface {
	GetBlockJobInfo(disk string, flags libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error)
	BlockJobAbort(disk string, flags libvirt.DomainBlockJobAbortFlags) error
}

// blockJob is a libvirt block job that ends with a pivot: the guest switches one disk to the job's destination.
type blockJob struct {
	operation string // for errors, such as "copy disk vda of"
	disk      string
	kind      libvirt.DomainBlockJobType
	start     func(*libvirt.Domain) error
	progress  func(done, total uint64) // may be nil

	beforePivot func() error // may be nil; an error prevents the pivot
}

// runBlockJob starts the job, unless an earlier call has left it running, and returns after the pivot. If ctx ends, the
// job continues in QEMU.
func runBlockJob(ctx context.Context, h *virt.Host, name string, job blockJob) error {
	err := h.WithDomain(ctx, name, job.operation, func(d *libvirt.Domain) error {
		if info, err := d.GetBlockJobInfo(job.disk, 0); err == nil && info.Type == job.kind {
			return nil
		}
		return job.start(d)
	})
	if err != nil {
		return err
	}
	return wait.Poll(ctx, blockJobPoll, func() (bool, error) {
		var pivoted bool
		err := h.WithDomain(ctx, name, job.operation, func(d *libvirt.Domain) (err error) {
			pivoted, err = job.pivot(d)
			return err
		})
		return err == nil && pivoted, err
	})
}

// pivot completes the job if its destination has caught up with the guest's writes.
func (job blockJob) pivot(d blockDevices) (pivoted bool, err error) {
	info, err := d.GetBlockJobInfo(job.disk, 0)
	if err != nil {
		return false, err
	}
	if info.Type != job.kind {
		return false, errBlockJobGone
	}
	if job.progress != nil {
		job.progress(info.Cur, info.End)
	}
	if info.Cur < info.End {
		return false, nil
	}
	if job.beforePivot != nil {
		if err := job.beforePivot(); err != nil {
			return false, err
		}
	}
	err = d.BlockJobAbort(job.disk, libvirt.DOMAIN_BLOCK_JOB_ABORT_PIVOT)
	if virt.HasCode(err, libvirt.ERR_BLOCK_COPY_ACTIVE) { // the guest has just written more
		return false, nil
	}
	return err == nil, err
}
