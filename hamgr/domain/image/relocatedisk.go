package image

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// relocation moves one disk: it creates the new image, copies to it, and deletes it again if the copy fails.
type relocation struct {
	host  *virt.Host
	guest string
	move  apiv1.MovedDisk
	disk  guestDisk
	off   bool // the disk is that of a stand-in

	claim    claim
	recorded bool        // the claim may be on disk
	pivoting atomic.Bool // the guest may have been switched to the new image
}

// guestDisk is what a relocation needs of libvirt.
type guestDisk interface {
	// state waits for earlier calls to the guest's QEMU, because one that has timed out can still take effect.
	state(ctx context.Context) (diskState, error)
	// copy returns after the pivot. Without a source in the image, it only continues a copy in progress.
	copy(ctx context.Context, to newImage, format string, beforePivot func() error) error
	abort(ctx context.Context) error
	// cleanUp removes what a copy has added to QEMU, unless a job still needs that.
	cleanUp(ctx context.Context)
}

// diskState describes a disk of a guest. It is zero if the guest does not exist.
type diskState struct {
	domain *libvirtxml.Domain // the running guest, or else its definition
	run    string             // the ID of its virt.Run
	source string             // the SourceID of the disk's image
	copyTo string             // the SourceID of the destination of a block job
}

func (r *relocation) run(ctx context.Context) error {
	image, err := r.prepare(ctx)
	if err != nil {
		return err
	}

	failure := r.disk.copy(ctx, image, r.move.Format, func() error { return r.allowPivot(ctx) })
	if failure != nil && ctx.Err() != nil {
		return failure
	}

	// An error does not prove that the job has ended, or that the guest has stayed on its old image.
	now, err := r.stopCopy(ctx)
	if err != nil {
		return errors.Join(failure, fmt.Errorf("cannot tell which image the guest uses, so both are kept: %w", err))
	}
	r.disk.cleanUp(ctx)
	if SameImage(now.source, r.move.To) {
		return r.allowPivot(ctx) // Somebody else may have completed the job.
	}

	if failure == nil {
		failure = errors.New("the guest does not use the new image")
	}
	return errors.Join(failure, r.claim.abandon(ctx, r.host, now, !r.pivoting.Load()))
}

// prepare creates and claims the new image, or finds the claim of a copy in progress.
func (r *relocation) prepare(ctx context.Context) (newImage, error) {
	r.claim = claim{Guest: r.guest, Target: r.move.Target, To: r.move.To, Off: r.off}
	if isVolume(r.move) {
		r.claim.Pool = r.move.Pool
	}
	if r.move.Started { // The user, or a release below level 9, may have started the copy without a claim.
		stored, found, err := r.claim.record(r.host).Load()
		r.recorded = found || err != nil
		if found && err == nil {
			r.claim = stored
		}
		return newImage{}, nil
	}

	before, err := r.disk.state(ctx)
	switch {
	case err != nil:
		return newImage{}, err
	case before.domain == nil:
		return newImage{}, fmt.Errorf("%w: %q", virt.ErrNoDomain, r.guest)
	case before.copyTo != "":
		return newImage{}, fmt.Errorf("the disk is already being copied to %s", before.copyTo)
	}

	image, err := r.claim.store(r.host).create(ctx, r.move, before.domain)
	if err != nil {
		return newImage{}, fmt.Errorf("create the new image: %w", err)
	}
	r.claim.ID, r.claim.From, r.claim.Run = image.id, before.source, before.run

	// A full or failing disk_dir is a good reason for a move. Without the record, a crash only leaves the image behind.
	r.recorded = r.claim.record(r.host).Store(r.claim) == nil
	if !r.recorded {
		_ = r.claim.record(r.host).Remove()
	}
	return image, nil
}

// allowPivot checks that the name of the new image still leads to the image that QEMU writes to. It then withdraws the
// stored claim, because the image may soon be the guest's only current one.
func (r *relocation) allowPivot(ctx context.Context) error {
	if err := r.checkNewImage(ctx); err != nil {
		return fmt.Errorf("check the new image: %w", err)
	}

	r.pivoting.Store(true)
	if !r.recorded {
		return nil
	}
	if err := r.claim.record(r.host).Remove(); err != nil {
		return fmt.Errorf("delete the record of the move: %w", err)
	}
	return nil
}

func (r *relocation) checkNewImage(ctx context.Context) error {
	switch {
	case isVolume(r.move): // It cannot be deleted while QEMU has it open.
		return nil
	case r.claim.ID == storageid.ID{}:
		_, err := readStorage(ctx, r.move.To, func() (any, error) { return nil, lookFor(r.move.To) })
		return err
	}
	return r.claim.store(r.host).resolve(ctx, r.claim.ID).Err
}

// stopCopy aborts the job if it is still running, and returns the state afterwards. It leaves other jobs alone.
func (r *relocation) stopCopy(ctx context.Context) (diskState, error) {
	now, err := r.disk.state(ctx)
	if err != nil || !SameImage(now.copyTo, r.move.To) {
		return now, err
	}

	_ = r.disk.abort(ctx) // Only the state tells whether the job has ended.
	return r.disk.state(ctx)
}
