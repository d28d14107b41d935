package image

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// MergeOverlays commits the overlays of a running guest into their shared images, and switches the guest
// back to those images. That can take long; the guest keeps running, and advanced is called whenever more data has been
// merged. It returns the overlays that are no longer needed, even together with an error. It can be called again after
// an error or an interruption, and merges nothing if the guest is not running.
func MergeOverlays(ctx context.Context, h *virt.Host, name, uuid string, advanced func(),
) (merged []string, err error) {
	i, err := h.Inspect(ctx, name)
	if errors.Is(err, virt.ErrNoDomain) {
		return nil, nil
	}
	if lock := mergeLock(uuid); err == nil && i.UUID == uuid && i.IsOff() && lock.TryAcquire(1) {
		defer lock.Release(1)
		_ = repairBases(ctx, h, i) // The next merge reports an image that is still dirty.
	}
	if err != nil || i.UUID != uuid || !i.Running() {
		return nil, err
	}
	disks, err := Disks(ctx, h, i)
	if err != nil {
		return nil, err
	}
	return mergeShared(ctx, h, name, uuid, disks, advanced)
}

// mergeShared is MergeOverlays for a guest whose disks have been listed.
func mergeShared(ctx context.Context, h *virt.Host, name, uuid string, disks []Disk, advanced func(),
) (merged []string, err error) {
	for _, d := range disks {
		if d.Backing == nil {
			continue
		}
		err := checkNoSnapshots(ctx, d.Target, d.Image.Path)
		if err == nil {
			err = checkSharedBase(ctx, h, name, d)
		}
		if err != nil {
			return merged, fmt.Errorf("%s still lacks the guest's changes: %w", d.Backing.Path, err)
		}
		if err := allowWritesInAppArmor(ctx, uuid, d.Backing.Path); err != nil {
			return merged, fmt.Errorf("allow %s to write to %s: %w", name, d.Backing.Path, err)
		}
		job := mergeJob(d.Target)
		job.progress, job.afterPivot = onAdvance(advanced), func() { syncDefinitions(ctx) }
		merge := func() error { return runOrGiveUp(ctx, h, name, job) }
		if err := whileMerging(ctx, name, d, merge, func() bool { return hasNoJob(ctx, h, name, d.Target) }); err != nil {
			return merged, fmt.Errorf("%s still lacks the guest's changes: %w", d.Backing.Path, err)
		}
		merged = append(merged, d.Image.Path)
	}
	return merged, nil
}

// checkNoSnapshots returns an error unless a disk's overlay is known to have no internal snapshots.
func checkNoSnapshots(ctx context.Context, target, overlay string) error {
	found, err := storageid.Call(ctx, overlay, func() (bool, error) { return storage.HasSnapshots(overlay) })
	if found {
		return fmt.Errorf("the overlay of disk %s has snapshots, which a merge would delete; "+
			"remove them with virsh snapshot-delete once you no longer need them", target)
	}
	return err
}

// MergeIntoOwn is MergeOverlays for the overlays on top of a guest's own images, which it also deletes.
// It merges those of a guest that is off too, because virsh could not start the guest from them.
func MergeIntoOwn(ctx context.Context, h *virt.Host, name, uuid string, advanced func()) error {
	progress := onAdvance(advanced)
	if i, err := h.Inspect(ctx, name); err == nil && i.UUID == uuid && i.IsOff() {
		plan, err := PlanReturn(ctx, h, i)
		for _, disk := range plan {
			err = errors.Join(err, MergeOff(ctx, h, name, disk.Target, progress))
		}
		return err
	}
	return Return{Guest: name, UUID: uuid, Progress: func(_ string, done, total uint64) { progress(done, total) }}.Run(ctx, h)
}

// hasNoJob reports whether a disk is known to have no block job.
func hasNoJob(ctx context.Context, h *virt.Host, name, target string) bool {
	state, err := diskStateOf(ctx, h, name, target)
	return err == nil && state.copyTo == ""
}

// onAdvance returns a progress function that calls advanced if the job has copied more than at the previous call.
func onAdvance(advanced func()) func(done, total uint64) {
	var before uint64
	return func(done, _ uint64) {
		if done > before {
			advanced()
		}
		before = done
	}
}
