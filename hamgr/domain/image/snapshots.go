package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// This file has the work on images that libvirt's snapshots need. Package snapshot decides about it.

// Revert is the note of a revert to a snapshot that may have changed only some of a guest's disks. While it is in the
// record of the newest images, CheckNewest fails, so that hamgr neither starts nor copies the guest.
type Revert struct {
	Guest    string    `json:"guest"`
	Snapshot string    `json:"snapshot"`
	Began    time.Time `json:"began"`           // the last attempt
	Start    bool      `json:"start,omitempty"` // the guest is to run afterwards
	// Done means that only that start is left. The note then prevents nothing, and ends when the guest runs.
	Done bool `json:"done,omitempty"`
}

// ErrReverting means that a guest has the note of a Revert.
var ErrReverting = errors.New("its revert to a snapshot has not been completed")

// Pending returns ErrReverting with advice.
func (r Revert) Pending() error {
	name := shell.Arg(r.Guest)
	return fmt.Errorf("%w; if it stays so, run hamgr snapshot revert %s %s, or accept its disks as they are with "+
		"hamgr disks %[2]s --keep-older", ErrReverting, name, shell.Arg(r.Snapshot))
}

// BeginRevert stores the note durably.
func BeginRevert(ctx context.Context, h *virt.Host, r Revert) error {
	return changeRecord(ctx, h, r.Guest, func(record *diskRecord) { record.Revert = &r })
}

// ForgetRevert removes the note, and changes nothing else.
func ForgetRevert(ctx context.Context, h *virt.Host, name string) error {
	return changeRecord(ctx, h, name, func(record *diskRecord) { record.Revert = nil })
}

// PendingRevert returns a guest's note, or nil.
func PendingRevert(h *virt.Host, name string) (*Revert, error) {
	r, err := loadRecord(recordPath(h, name))
	return r.Revert, err
}

// PendingReverts returns the notes of all guests.
func PendingReverts(h *virt.Host) (all []Revert, err error) {
	entries, err := os.ReadDir(recordDir(h))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		r, unread := loadRecord(filepath.Join(recordDir(h), entry.Name()))
		if err = errors.Join(err, unread); r.Revert != nil {
			all = append(all, *r.Revert)
		}
	}
	return all, err
}

// AcceptImages records a guest's present images as its newest, after hamgr has changed them for a snapshot, and ends
// a revert. Unlike after a change by somebody else, the guest's other copies do not count as diverged.
func AcceptImages(ctx context.Context, h *virt.Host, name string) error {
	// WithDomain serializes this with CheckNewest.
	return h.WithDomain(ctx, name, "record the disks of", func(d *libvirt.Domain) error {
		live, guest, err := resolvedXML(ctx, h, d)
		if err != nil {
			return err
		}
		if live != nil {
			guest = live
		}
		old, err := loadRecord(recordPath(h, name))
		if err != nil {
			return err
		}
		r := diskRecord{
			Disks: writableImages(guest), Generation: old.Generation, Replaced: old.Replaced, KeepsReplica: old.KeepsReplica,
			AllKinds: true,
		}
		if note := old.Revert; note != nil && note.Start && live == nil {
			r.Revert, note.Done = note, true
		}
		return r.save(recordPath(h, name))
	})
}

// InternalSnapshots returns the names of the snapshots in a qcow2 image.
func InternalSnapshots(ctx context.Context, path string) ([]string, error) {
	return readStorage(ctx, path, func() ([]string, error) {
		return readImage(path, func(f *os.File) ([]string, error) { return qcow2.SnapshotNames(f) })
	})
}

// Stat is os.Stat for storage that may stall, or may deny access to root.
func Stat(ctx context.Context, path string) (fs.FileInfo, error) {
	return patiently(ctx, func() (fs.FileInfo, error) { return statImage(ctx, path) })
}

// BackingFiles returns the backing files of an image, from the top. The last one may be missing.
func BackingFiles(ctx context.Context, path string) ([]string, error) {
	return patiently(ctx, func() ([]string, error) { return backingChain(ctx, path) })
}

// AllowMerge lets a running guest's QEMU write to one of its backing files.
func AllowMerge(ctx context.Context, uuid, base string) error {
	return allowWritesInAppArmor(ctx, uuid, base)
}

// runMergeDown is replaced by tests, whose stand-ins have no block jobs.
var runMergeDown = runOrGiveUp

// MergeDown merges the top image of a disk into the file below it, and switches the guest to that file. The guest may be
// off. libvirt can do the same, but without the precautions of package blockjob.
func MergeDown(ctx context.Context, h *virt.Host, guest virt.Info, target, top string, progress func(done, total uint64)) error {
	if names, err := InternalSnapshots(ctx, top); len(names) > 0 || err != nil {
		return cmp.Or(err, fmt.Errorf("it has internal snapshots, which a merge would delete: %q", names))
	}
	base, err := readStorage(ctx, top, func() (Image, error) { return asuser.Read(top, templateOf) })
	if err != nil {
		return err
	}
	merge := func(ctx context.Context, name, uuid string, job blockJob) error {
		if err := allowWritesInAppArmor(ctx, uuid, base.Path); err != nil {
			return err
		}
		return runMergeDown(ctx, h, name, job)
	}

	if guest.IsOff() {
		return withStandIn(ctx, h, guest.Name, target, func(ctx context.Context, s *standIn) error {
			if err := merge(ctx, s.name, s.uuid, standInMergeJob(target, progress)); err != nil {
				return err
			}
			return s.adopt(ctx, sourceBelow(guest.Domain, target, base.Path), apiv1.MovedDisk{To: base.Path, Format: base.Format})
		})
	}
	job := mergeJob(target)
	job.progress, job.afterPivot = progress, func() {
		syncDefinitions(ctx)
		// After a power cut, the top image must not count as the newest. The pivot holds the record's lock.
		_, _ = storageid.Once(context.WithoutCancel(ctx), switchPatience, "record the disks of "+guest.Name, func() (any, error) {
			r, err := loadRecord(recordPath(h, guest.Name))
			if err != nil {
				return nil, err
			}
			r.replace(target, base, func(string) bool { return true })
			return nil, r.save(recordPath(h, guest.Name))
		})
	}
	if err := merge(ctx, guest.Name, guest.UUID, job); err != nil {
		return err
	}
	return AcceptImages(ctx, h, guest.Name) // The guest had to be resumed even if that has failed.
}

// sourceBelow returns the source of a disk's backing file. Only the definition has the secret of an encrypted one.
func sourceBelow(d *libvirtxml.Domain, target, path string) *libvirtxml.DomainDiskSource {
	for _, disk := range guestxml.WritableDisks(d) {
		if below := disk.BackingStore; disk.Target.Dev == target && below != nil && below.Source != nil {
			return below.Source
		}
	}
	return fileSource(path)
}

// CancelMergeDown ends the block job that a failed or interrupted MergeDown has left on a disk, if there is one. That job
// would keep the guest from being replicated.
func CancelMergeDown(ctx context.Context, h *virt.Host, name string, disk *libvirtxml.DomainDisk) error {
	if disk.Mirror == nil || disk.Mirror.Job != "active-commit" {
		return nil
	}
	job := mergeJob(disk.Target.Dev)
	scan, err := job.scanOf(ctx, h, name)
	if err == nil {
		err = scan.Release(ctx)
	}
	if err != nil {
		return err
	}
	return job.cancel(ctx, disksOf(ctx, h, name, job.operation), scan.Cancel)
}

// RemoveMerged deletes a file that a snapshot no longer needs, unless a guest uses it.
func RemoveMerged(ctx context.Context, h *virt.Host, path string) error {
	if used, err := InUse(ctx, h, []string{path}, ""); used || err != nil {
		return err
	}
	defer refreshPoolOf(ctx, h, path)
	return changeStorage(ctx, path, func() error {
		return asuser.OrOwner(filepath.Dir(path), func() error { return durable.Remove(path) })
	})
}
