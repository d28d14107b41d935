package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// On the host that has a guest's own image, the replica is an overlay on top of that image. A guest that comes back
// runs on the overlay at first. This file merges the overlay into the image, and overlaynote.go completes or abandons
// that merge.

// pivotAllowance is the time beyond its limit after which a merge is interrupted, whatever it is waiting for.
const pivotAllowance = 10 * time.Second

// scanAllowance takes its place until the guest is paused for the pivot. Tests replace it.
var scanAllowance = 500 * time.Millisecond

// ownOverlay is an overlay on top of a guest's own image.
type ownOverlay struct {
	overlay
	known string // libvirt's name for the image
}

// HasOwnOverlay reports whether a disk of the guest may be an overlay on top of its own image. It reads no file.
func HasOwnOverlay(h *virt.Host, i virt.Info) bool {
	return slices.ContainsFunc(guestxml.WritableDisks(i.Domain), func(disk *libvirtxml.DomainDisk) bool {
		return h.Images.Owns(PathOf(disk)) && storage.IsOwnOverlay(PathOf(disk))
	})
}

// ownOverlays returns the overlays on top of a guest's own images. It does not ask QEMU.
func ownOverlays(ctx context.Context, h *virt.Host, i virt.Info) (list []ownOverlay, err error) {
	for _, disk := range guestxml.WritableDisks(i.Domain) {
		path := PathOf(disk)
		if !h.Images.Owns(path) || !storage.IsOwnOverlay(path) {
			continue
		}
		o, err := readOverlayOf(ctx, h, i, disk.Target.Dev, path)
		if err != nil {
			return nil, err
		}
		if o.own.IsAside {
			known := o.base // libvirt finds it in the overlay's header, unless the definition has it.
			if below := disk.BackingStore; below != nil && below.Source != nil {
				known = cmp.Or(SourceName(below.Source), known)
			}
			list = append(list, ownOverlay{o, known})
		}
	}
	return list, nil
}

// checkAlone returns an error if another of the guest's copies has the same base, because a merge would corrupt it.
func (o ownOverlay) checkAlone(ctx context.Context, h *virt.Host, uuid string) error {
	above, err := OverlaysOn(ctx, h, uuid, o.own)
	if n := slices.IndexFunc(above, func(path string) bool { return path != o.path }); n >= 0 {
		return fmt.Errorf("another copy of disk %s, %s, needs that image as it is; "+
			"see hamgr disks %s, and delete that copy if you no longer need it", o.target, above[n], shell.Arg(o.guest))
	}
	return err
}

// checkLossless returns an error if a merge would destroy another copy, or the internal snapshots in the overlay.
func (o ownOverlay) checkLossless(ctx context.Context, h *virt.Host, uuid string) error {
	if err := checkNoSnapshots(ctx, o.target, o.path); err != nil {
		return err
	}
	return o.checkAlone(ctx, h, uuid)
}

// checkPossible returns an error if a merge must not begin, even on request.
func (o ownOverlay) checkPossible(ctx context.Context, h *virt.Host, uuid string) error {
	if err := cmp.Or(o.own.Damaged(), o.own.CheckNameFree(ctx, uuid), o.checkLossless(ctx, h, uuid)); err != nil {
		return err
	}
	return o.checkFits(ctx)
}

// PlanReturn lists the disks that Return.Run would merge, and checks that it can begin.
func PlanReturn(ctx context.Context, h *virt.Host, i virt.Info) (plan []apiv1.MovedDisk, err error) {
	overlays, err := ownOverlays(ctx, h, i)
	if err != nil {
		return nil, err
	}
	for _, o := range overlays {
		if !i.Running() && !i.IsOff() {
			return nil, fmt.Errorf("%s is %s; its overlays can be merged only while it is running or off", i.Name, i.State)
		}
		if err := o.checkPossible(ctx, h, i.UUID); err != nil {
			return nil, fmt.Errorf("cannot merge into %s: %w", o.own.Path, err)
		}
		format, err := storage.BaseFormat(o.path)
		if err != nil {
			return nil, err
		}
		plan = append(plan, apiv1.MovedDisk{Target: o.target, From: o.path, To: o.own.Path, Format: format})
	}
	return plan, nil
}

// Return brings a running guest that has no replication session back to its own images.
type Return struct {
	Guest, UUID string
	// Limit is the time after which the merges are given up. They are given up earlier if their progress shows that they
	// would exceed it, and are not begun if space is short. Without a limit, the guest's writes are slowed down as far as
	// necessary.
	Limit time.Duration
	// Progress may be nil.
	Progress func(target string, done, total uint64)
	// Commit takes the place of the block job if the guest has no QEMU, because it is off or in a test.
	Commit func(target string, beforePivot func() error, afterPivot func()) error
}

// Run merges each overlay into the image below it, gives that image its name back, and deletes the overlay. After an
// error, a disk is either on its image or still on its overlay. Errors: ErrTooLong, ErrNeverCaughtUp.
func (r Return) Run(ctx context.Context, h *virt.Host) error {
	var deadline time.Time
	waiting := ctx
	if r.Limit > 0 {
		deadline = time.Now().Add(r.Limit)
		var cancel context.CancelFunc
		waiting, cancel = context.WithDeadline(ctx, deadline.Add(scanAllowance))
		defer cancel()
	}
	unlock, err := lockMerges(waiting, r.UUID)
	if err != nil {
		return err
	}
	defer unlock()
	if err := settleNotes(ctx, h, r.UUID); err != nil {
		return err
	}

	i, err := h.Inspect(ctx, r.Guest)
	if errors.Is(err, virt.ErrNoDomain) {
		return nil
	}
	if err != nil || i.UUID != r.UUID || !i.Running() || virt.IsStandby(i.Domain) {
		return err
	}
	overlays, err := ownOverlays(ctx, h, i)
	for _, o := range overlays {
		failure := r.merge(ctx, h, o, deadline)
		if failure = errors.Join(failure, settleAfter(ctx, h, r.UUID)); failure != nil {
			err = errors.Join(err, fmt.Errorf("merge disk %s into %s: %w", o.target, o.own.Path, failure))
		}
		if ctx.Err() != nil || errors.Is(failure, ErrTooLong) {
			break
		}
	}
	return err
}

// merge returns after the pivot. Whatever the result, it leaves a note that must be settled.
func (r Return) merge(ctx context.Context, h *virt.Host, o ownOverlay, deadline time.Time) (err error) {
	allowPivot := func() {}
	if !deadline.IsZero() {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
		interruption := time.AfterFunc(time.Until(deadline)+scanAllowance, func() { cancel(ErrTooLong) })
		defer interruption.Stop()
		allowPivot = func() { interruption.Reset(time.Until(deadline) + pivotAllowance) }
		defer func() {
			if err != nil && ctx.Err() != nil {
				err = context.Cause(ctx)
			}
		}()
		if _, err := o.checkAutomatic(ctx); err != nil {
			return err
		}
	}
	if err := o.checkPossible(ctx, h, r.UUID); err != nil {
		return err
	}
	if !hasNoJob(ctx, h, r.Guest, o.target) {
		return errors.New("the disk is busy with another block job")
	}

	note := mergeNote{Guest: r.Guest, UUID: r.UUID, Target: o.target, Overlay: o.path, Base: o.known}
	if note.Format, err = storage.BaseFormat(o.path); err != nil {
		return err
	}
	job := mergeJob(o.target)
	job.deadline = deadline
	if r.Progress != nil {
		job.progress = func(done, total uint64) { r.Progress(o.target, done, total) }
	}
	job.beforePivot = func() error {
		defer allowPivot()
		return note.advance(ctx, h, storageid.WorkPatience, stagePivoting)
	}
	job.afterPivot = func() {
		syncDefinitions(ctx)
		_ = note.advance(context.WithoutCancel(ctx), h, switchPatience, stageSwitched) // settle repeats it.
	}
	commit, err := r.prepare(ctx, h, o, job)
	if err != nil {
		return err
	}

	// QEMU before 9.1 keeps the base writable after a cancelled merge, so its version is not final until the guest is off.
	stillWritable := func() bool { return false }
	return o.whileWriting(ctx, func() error {
		if err := note.create(h); err != nil {
			return err
		}
		if err := o.giveNameForMerge(ctx, h, r.UUID); err != nil {
			return err
		}
		if err := BeginMerge(ctx, h, r.UUID, o.target); err != nil {
			return err
		}
		if err := allowWritesInAppArmor(ctx, r.UUID, o.own.Location()); err != nil {
			return err
		}
		return commit()
	}, stillWritable)
}

// prepare returns the function that runs a merge's job until its pivot.
func (r Return) prepare(ctx context.Context, h *virt.Host, o ownOverlay, job blockJob) (commit func() error, err error) {
	record := job.beforePivot
	if r.Commit != nil {
		return func() error { return r.Commit(job.disk, record, job.afterPivot) }, nil
	}
	if err := o.checkSound(ctx, h, r.UUID, r.Guest); err != nil {
		return nil, err
	}
	scan, err := job.scanOf(ctx, h, r.Guest)
	job.beforePivot = func() error {
		_ = scan.CarryMarks(ctx) // Without the dirty bitmaps, the next resync compares checksums.
		return record()
	}
	return func() error { return runBlockJob(ctx, h, r.Guest, job) }, err
}

// mergeJob commits a disk's top image into the one below it.
func mergeJob(target string) blockJob {
	const flags = libvirt.DOMAIN_BLOCK_COMMIT_ACTIVE | libvirt.DOMAIN_BLOCK_COMMIT_SHALLOW
	return blockJob{
		operation: "merge disk " + target + " of",
		disk:      target,
		kind:      libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT,
		start:     func(d *libvirt.Domain) error { return d.BlockCommit(target, "", "", 0, flags) },
	}
}

// CheckGrowth refuses to grow an overlay on top of a guest's own block device, into which it would no longer fit.
func CheckGrowth(ctx context.Context, h *virt.Host, i virt.Info, target string) error {
	overlays, err := ownOverlays(ctx, h, i)
	for _, o := range overlays {
		if o.target == target && o.own.Block {
			return apiv1.Failure(apiv1.CodeRefused, "run hamgr disks "+shell.Arg(i.Name)+" --merge, and then extend that device",
				"%s of %s is an overlay on the block device %s", target, i.Name, o.own.Path)
		}
	}
	return err
}
