package image

import (
	"context"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/blockjob"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// blockJobPoll is the interval at which libvirt is asked for the progress of a block job.
const blockJobPoll = 200 * time.Millisecond

// errBlockJobGone means that a block job ended before the guest was switched to its destination.
var errBlockJobGone = errors.New("the block job failed or was cancelled; check that the destination has free space")

// errBlockJobUnproven means that a copy was started without the precautions of package blockjob, or interrupted in them.
var errBlockJobUnproven = errors.New("the copy that was in progress may lack some of the guest's writes, " +
	"so it cannot be completed; run the command again to start a new one")

// jobScan is the interface of blockjob.Job.
type jobScan interface {
	Start(ctx context.Context, start func() error) error
	MayComplete(ctx context.Context) (bool, error)
	Release(ctx context.Context) error
}

// blockDevices is the part of libvirt.Domain that follows and completes block jobs.
type blockDevices interface {
	GetBlockJobInfo(disk string, flags libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error)
	BlockJobAbort(disk string, flags libvirt.DomainBlockJobAbortFlags) error
	restrainable
}

// blockJob is a libvirt block job that ends with a pivot: the guest switches one disk to the job's destination.
type blockJob struct {
	operation string // for errors, such as "copy disk vda of"
	disk      string
	kind      libvirt.DomainBlockJobType
	start     func(*libvirt.Domain) error
	progress  func(done, total uint64) // may be nil

	cleanUp     func()       // may be nil; called once the job is ready
	beforePivot func() error // may be nil; an error prevents the pivot
	afterPivot  func()       // may be nil; called while the guest is still paused, and its new image is flushed

	deadline time.Time // if set, the job fails with ErrTooLong instead of ending later or limiting the guest's writes
}

// runBlockJob starts the job, unless an earlier call has left it running, and returns after the pivot. If ctx ends, the
// job continues in QEMU. It may also continue after an error.
func runBlockJob(ctx context.Context, h guestHost, name string, job blockJob) error {
	scan, err := job.scanOf(ctx, h, name)
	if err != nil {
		return err
	}
	withDisks := disksOf(ctx, h, name, job.operation)
	defer releaseAfter(ctx, job.disk, func(ctx context.Context) withDevices { return disksOf(ctx, h, name, job.operation) })
	start := func() error { return h.WithDomain(ctx, name, job.operation, job.start) }
	return job.run(ctx, guardedScan{scan, h, name, job.disk}, withDisks, start)
}

// guardedScan starts no job on a disk that several I/O threads serve. A job that is already running may be completed.
type guardedScan struct {
	jobScan
	host        guestHost
	guest, disk string
}

func (g guardedScan) Start(ctx context.Context, start func() error) error {
	i, err := g.host.Inspect(ctx, g.guest)
	if err != nil {
		return err
	}
	if err := guestxml.CheckIOThreads(i.Domain, g.disk).Err(); err != nil {
		return err
	}
	return g.jobScan.Start(ctx, start)
}

func (job blockJob) run(ctx context.Context, scan jobScan, withDisks func(func(blockDevices) error) error,
	start func() error,
) error {
	if err := job.begin(ctx, scan, withDisks, start); err != nil {
		return err
	}
	return job.finish(ctx, withDisks)
}

// scanOf describes the job as QEMU sees it.
func (job blockJob) scanOf(ctx context.Context, h guestHost, name string) (blockjob.Job, error) {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return blockjob.Job{}, err
	}
	drives, err := queryDrives(ctx, h, name)
	if err != nil {
		return blockjob.Job{}, err
	}
	scan, found := job.describe(i.Domain, drives)
	if !found {
		return blockjob.Job{}, fmt.Errorf("%s has no writable disk %s", name, job.disk)
	}
	scan.Guest, scan.Monitor = name, monitorOf(h, name)
	return scan, nil
}

func (job blockJob) describe(d *libvirtxml.Domain, drives map[string]*driveInfo) (scan blockjob.Job, found bool) {
	scan = blockjob.Job{Kind: blockjob.FullCopy, ID: "copy-" + job.disk} // libvirt appends the name of a node.
	if job.kind == libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT {
		scan = blockjob.Job{Kind: blockjob.Merge, ID: "commit-" + job.disk}
	}
	for _, disk := range guestxml.WritableDisks(d) {
		if disk.Target.Dev == job.disk && disk.Alias != nil && drives[disk.Alias.Name] != nil {
			scan.Node, scan.Driver = drives[disk.Alias.Name].Node, disk.Driver
			return scan, true
		}
	}
	return blockjob.Job{}, false
}

// begin returns when a job is running that is certain to copy every write. If it finds a merge for which that is not
// certain, it starts again. A copy cannot do that, because its destination has to be new.
func (job blockJob) begin(ctx context.Context, scan jobScan, withDisks func(func(blockDevices) error) error,
	start func() error,
) error {
	var running bool
	err := withDisks(func(d blockDevices) error {
		info, err := d.GetBlockJobInfo(job.disk, 0)
		if err != nil {
			return err
		}
		running = info.Type == job.kind
		return nil
	})
	if err != nil {
		return err
	}

	cancel := func() error {
		if err := scan.Release(ctx); err != nil {
			return err
		}
		return withDisks(func(d blockDevices) error { return d.BlockJobAbort(job.disk, 0) })
	}
	if running {
		if sound, err := scan.MayComplete(ctx); sound || err != nil {
			return err
		}
		if job.kind != libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT {
			return errBlockJobUnproven
		}
		if err := cancel(); err != nil {
			return err
		}
	}

	for range blockjob.MaxStarts - 1 {
		if err := scan.Start(ctx, start); !errors.Is(err, blockjob.ErrStartAgain) {
			return err
		}
		if err := cancel(); err != nil {
			return err
		}
	}
	return scan.Start(ctx, start)
}
