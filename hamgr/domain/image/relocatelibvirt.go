package image

import (
	"context"
	"errors"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/blockjob"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirtDisk is the guestDisk of a real guest.
type libvirtDisk struct {
	host          guestHost
	guest, target string
	progress      func(done, total uint64)
	responding    func(context.Context, *libvirtxml.Domain) error // CheckResponding
}

func newLibvirtDisk(h *virt.Host, guest, target string, progress func(done, total uint64)) libvirtDisk {
	responding := func(ctx context.Context, d *libvirtxml.Domain) error { return CheckResponding(ctx, h, d) }
	return libvirtDisk{h, guest, target, progress, responding}
}

func (l libvirtDisk) state(ctx context.Context) (diskState, error) {
	var state diskState
	err := l.host.WithDomain(ctx, l.guest, "inspect disk "+l.target+" of", func(d *libvirt.Domain) error {
		// libvirt answers this only after the calls of an earlier daemon, whereas it returns the XML at any time.
		if _, err := d.GetBlockJobInfo(l.target, 0); err != nil && !meansNoJob(err) {
			return err
		}
		run, err := virt.RunOf(d, l.guest)
		if err != nil {
			return err
		}
		domain, err := virt.ParseDomain(d, 0)
		if err != nil {
			return err
		}

		state = stateOfDisk(domain, l.target)
		state.run = run.ID
		return nil
	})
	switch {
	case errors.Is(err, virt.ErrNoDomain):
		return diskState{}, nil
	case err != nil:
		return diskState{}, err
	}
	return state, nil
}

// meansNoJob reports whether an error says that the guest is off, lacks the disk, or cannot have block jobs.
func meansNoJob(err error) bool {
	codes := []libvirt.ErrorNumber{libvirt.ERR_OPERATION_INVALID, libvirt.ERR_INVALID_ARG, libvirt.ERR_NO_SUPPORT}
	return slices.ContainsFunc(codes, func(code libvirt.ErrorNumber) bool { return virt.HasCode(err, code) })
}

func stateOfDisk(d *libvirtxml.Domain, target string) diskState {
	state := diskState{domain: d}
	for _, disk := range guestxml.WritableDisks(d) {
		if disk.Target.Dev != target {
			continue
		}
		state.source = SourceID(disk.Source)
		if disk.Mirror != nil && disk.Mirror.Source != nil {
			state.copyTo = SourceID(disk.Mirror.Source)
		}
	}
	return state
}

func (l libvirtDisk) copy(ctx context.Context, to newImage, format string, beforePivot func() error) error {
	return runOrGiveUp(ctx, l.host, l.guest, l.copyJob(ctx, to, format, beforePivot))
}

func (l libvirtDisk) copyJob(ctx context.Context, to newImage, format string, beforePivot func() error) blockJob {
	job := blockJob{
		operation: "copy disk " + l.target + " of",
		disk:      l.target,
		kind:      libvirt.DOMAIN_BLOCK_JOB_TYPE_COPY,
		progress:  l.progress,
		cleanUp:   func() { l.cleanUp(ctx) },
		start: func(d *libvirt.Domain) error {
			dest, flags, err := to.copyArguments(format)
			if err != nil {
				return err
			}
			return d.BlockCopy(l.target, dest, &libvirt.DomainBlockCopyParameters{}, flags)
		},
	}
	job.beforePivot = func() error {
		_ = l.carryMarks(ctx, job) // Without the dirty bitmaps, the next resync compares checksums.
		return beforePivot()
	}
	return job
}

// carryMarks gives the destination of a ready copy the disk's dirty bitmaps, so that the guest's replica stays usable.
func (l libvirtDisk) carryMarks(ctx context.Context, job blockJob) error {
	i, err := l.host.Inspect(ctx, l.guest)
	if err != nil {
		return err
	}
	if err := l.responding(ctx, i.Domain); err != nil { // A stalled image would stop the whole guest.
		return err
	}
	scan, err := job.scanOf(ctx, l.host, l.guest)
	if err != nil {
		return err
	}
	for _, disk := range guestxml.WritableDisks(i.Domain) {
		if disk.Target.Dev == l.target && disk.Mirror != nil && disk.Mirror.Source != nil {
			return scan.CarryMarks(ctx, nodesOfImage(disk.Mirror.Source.Index)...)
		}
	}
	return errBlockJobGone
}

// copyArguments returns the XML and the flags for a block copy to the image.
func (i newImage) copyArguments(format string) (string, libvirt.DomainBlockCopyFlags, error) {
	if i.source == nil { // The copy that was to be continued has ended.
		return "", 0, errBlockJobGone
	}

	flags := libvirt.DOMAIN_BLOCK_COPY_TRANSIENT_JOB
	if i.formatted {
		flags |= libvirt.DOMAIN_BLOCK_COPY_REUSE_EXT
	}
	disk := &libvirtxml.DomainDisk{Driver: &libvirtxml.DomainDiskDriver{Type: format}, Source: i.source}
	dest, err := disk.Marshal()
	return dest, flags, err
}

func (l libvirtDisk) abort(ctx context.Context) error {
	return l.host.WithDomain(ctx, l.guest, "abort the disk copy of", func(d *libvirt.Domain) error {
		return d.BlockJobAbort(l.target, 0)
	})
}

func (l libvirtDisk) cleanUp(ctx context.Context) {
	// What remains after an error is harmless, and the next move or sync removes it.
	_ = blockjob.CleanUp(ctx, l.guest, l.host.Monitor(l.guest), func() (*libvirtxml.Domain, error) {
		i, err := l.host.Inspect(ctx, l.guest)
		if err != nil {
			return nil, err
		}
		return i.Domain, l.responding(ctx, i.Domain)
	})
}
