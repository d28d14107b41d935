package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// This file keeps the record of a guest's own images in step with what their owner does, and begins and ends it.

// TidyOwn looks after the names of a guest's own images, and forgets the images that need no record any more. It returns
// the set-aside images whose name leads to a file that no guest uses, such as a restored backup. isProtected and isFree
// are called while no session can write the record. The latter reports that the guest's images which are in place
// belong to their owner again.
func TidyOwn(ctx context.Context, h *virt.Host, uuid string, isProtected, isFree func() bool) (taken []Own, err error) {
	err = editOwn(ctx, h, uuid, func(e *ownEdit) error {
		var failures []error
		for i := range e.Images {
			o := &e.Images[i]
			if o.IsAside {
				isTaken, err := e.tidyAside(ctx, o, isProtected())
				if failures = append(failures, err); isTaken {
					taken = append(taken, *o)
				}
			} else if o.Aside != "" || o.Link != "" {
				failures = append(failures, e.tidySecondName(ctx, o))
			}
		}

		free := isFree()
		e.Images = slices.DeleteFunc(e.Images, func(o Own) bool { return o.Aside == "" && o.Link == "" && (o.Retired || free && !o.Mixed) })
		return errors.Join(append(failures, e.save())...)
	})
	return taken, err
}

// tidyAside is TidyOwn for an image that was set aside. It reports whether its name is taken.
func (e *ownEdit) tidyAside(ctx context.Context, o *Own, protected bool) (taken bool, err error) {
	o.Unfit = o.unfitness()
	if o.Name == "" && !protected && (o.onNetwork() || e.isReleased(ctx, *o)) {
		o.IsAside, o.Aside, o.Retired = false, "", true
		return false, nil
	}
	if o.Name == "" {
		return false, nil
	}
	if err := removeLink(ctx, placeholderFor(e.uuid), o.Name); err != nil {
		return false, err
	}
	renamed, err := o.isRenamed(ctx)
	if err != nil {
		return false, err
	}

	if !renamed {
		switch {
		case e.isOnLoan(*o): // This precedes the look at the name, which may fail.
			return false, nil
		case o.resolve(ctx, o.Name).State == storageid.Present:
			return false, e.tidyInPlace(ctx, o, protected)
		case !protected && o.resolve(ctx, o.Aside).State == storageid.Gone: // Its owner has deleted it.
			o.IsAside, o.Aside, o.Retired = false, "", true
			return false, nil
		}
	}

	entry, err := lookAt(ctx, o.Name)
	elsewhere, unknown := o.linkLeadsElsewhere(ctx)
	if err = errors.Join(err, unknown); entry.exists || elsewhere {
		err = errors.Join(err, e.avoidTakenName(ctx, *o))
	}
	// A retired image may still lie below an external snapshot, but its owner may do anything with the name.
	if err != nil || !entry.exists || !protected || o.Retired {
		return false, err
	}
	used, err := InUse(ctx, e.host, []string{o.Name}, e.uuid)
	return !used && err == nil, err
}

// linkLeadsElsewhere reports whether the owner's link to a set-aside image leads to another file now.
func (o Own) linkLeadsElsewhere(ctx context.Context) (bool, error) {
	if o.Path == o.Name {
		return false, nil
	}
	// A dangling link on another file system also resolves as Changed.
	switch _, err := statImage(ctx, o.Path); {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
		return false, nil
	case err != nil:
		return false, err
	}
	answer := o.resolve(ctx, o.Path)
	if answer.State == storageid.Unreachable {
		return false, answer.Err
	}
	return answer.State == storageid.Changed, nil
}

// isReleased reports whether a device that keeps its name belongs to its owner again. It gives no sign of its deletion or
// reuse, other than that it is writable.
func (e *ownEdit) isReleased(ctx context.Context, o Own) bool {
	readOnly, err := isReadOnly(ctx, o.Aside)
	above, unknown := OverlaysOn(ctx, e.host, e.uuid, o)
	return o.Check(ctx).State == storageid.Changed || !readOnly && len(above) == 0 && err == nil && unknown == nil
}

// tidyInPlace is tidyAside for an image that has the owner's name without a loan. Unless an overlay needs it, its owner
// has renamed it, or a start from it could not be recorded.
func (e *ownEdit) tidyInPlace(ctx context.Context, o *Own, protected bool) error {
	above, err := OverlaysOn(ctx, e.host, e.uuid, *o)
	if err != nil {
		return err
	}
	if len(above) > 0 {
		g, err := lookUpGuest(ctx, e.host, e.uuid)
		if err != nil {
			return err
		}
		// A definition alone proves no start, because a guest with snapshots leaves its own behind.
		started := o.Is(g.live[o.Target]) || o.Is(g.next[o.Target]) && o.Check(ctx).State == storageid.Changed
		if o.Mixed || !started {
			return e.takeBack(ctx, *o)
		}
	}
	o.IsAside, o.Aside, o.Merging, o.Retired = false, "", false, o.Retired || !protected && !o.Mixed
	return nil
}

// tidySecondName is TidyOwn for an image that is not set aside, but still has a set-aside name.
func (e *ownEdit) tidySecondName(ctx context.Context, o *Own) error {
	former := o.Aside
	if err := o.noteLink(ctx); err != nil {
		return err
	}
	state := o.resolve(ctx, o.Name).State
	if o.Aside == "" && (state == storageid.Gone || state == storageid.Changed) {
		o.Link = ""
	}
	if o.Link != "" && o.Block && state == storageid.Present {
		if err := linkIfFree(ctx, filepath.Base(o.Name), o.Link); err != nil { // A reboot empties /dev.
			return err
		}
	}
	if o.Retired || o.Mixed {
		return nil
	}
	err := e.alignNames(ctx, o, former)
	if err != nil && former != o.Link { // The definition may still have that name.
		o.Aside = former
	}
	return err
}

// noteLink converts the record of an image that level 14 has given its name back. That kept Aside for the link. The link
// is never removed, because the header of an external snapshot may name it.
func (o *Own) noteLink(ctx context.Context) error {
	if o.Aside == "" || o.resolve(ctx, o.Name).State != storageid.Present {
		return nil
	}
	entry, err := lookAt(ctx, o.Aside)
	if err != nil {
		return err
	}
	if entry.target == filepath.Base(o.Name) || !entry.exists && o.Block && o.Link == "" && o.Stamp == "" {
		o.Link = o.Aside
	}
	o.Aside = ""
	return nil
}

// AdoptOwn records the own images of a guest that was protected by a release below level 14, which kept no such record.
// An image among the protection's origins counts if the guest last ran from it on this host. It also counts if the guest
// has returned to hamgr's copy, and its owner rather than hamgr seems to have defined it here. Those releases did
// not always record who had, so that image must also have the size of the copy. No overlay will lie on either.
func AdoptOwn(ctx context.Context, h *virt.Host, p core.Protection, definedByOwner bool) error {
	newest, err := loadRecord(recordPath(h, p.Domain))
	if err != nil {
		return err
	}
	return editOwn(ctx, h, p.UUID, func(e *ownEdit) error {
		e.Guest = p.Domain
		var failures []error
		for target, origin := range p.Origins {
			last := newest.Disks[target].Path
			recorded := slices.ContainsFunc(e.Images, func(o Own) bool { return o.Target == target })
			if last == "" || recorded || isNetworkID(origin.Path) {
				continue
			}
			at, err := volume.Locate(ctx, h, origin.Path)
			id, ranFromIt := newest.Identities[at.Path]
			if err != nil || at.Path == "" || !ranFromIt && (!definedByOwner || !h.Images.Owns(last)) {
				failures = append(failures, err)
				continue
			}

			o := Own{Target: target, Path: at.Path, Source: origin.Path, Format: origin.Format}
			adopt, err := o.adopt(ctx, h, id, p.CopyShared)
			if adopt && !ranFromIt {
				adopt, err = o.fitsCopy(ctx, newest)
			}
			if failures = append(failures, err); !adopt {
				continue
			}
			if ranFromIt && newest.Generation > p.DisksSince {
				o.Timeline = p.DisksSince
			}
			e.Images = append(e.Images, o)
		}
		return errors.Join(append(failures, e.save())...)
	})
}

// adopt identifies an image for AdoptOwn, and reports whether to record it. id is zero if it was not recorded.
func (o *Own) adopt(ctx context.Context, h *virt.Host, id storageid.ID, copyShared bool) (bool, error) {
	if id.Name != "" {
		switch answer := storageid.Resolve(ctx, id); answer.State {
		case storageid.Gone, storageid.Changed:
			return false, nil
		case storageid.Unreachable:
			return false, answer.Err
		}
	}
	shared, err := SharedOn(ctx, h, o.Path)
	if o.Shared = shared != ""; err == nil {
		err = o.identify(ctx)
	}
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	o.Unfit = "the guest left it under an earlier release of hamgr"
	// A device whose name does not come from the guest may have been put to another use since.
	return err == nil && (copyShared || !o.Shared) && o.Name != "", err
}

// fitsCopy reports whether an image exists, and holds a disk with as many pages as the copy that the guest last ran from.
func (o *Own) fitsCopy(ctx context.Context, newest diskRecord) (bool, error) {
	copied := newest.Disks[o.Target]
	if id := newest.Identities[copied.Path]; id.Name != "" {
		if answer := storageid.Resolve(ctx, id); answer.State == storageid.Unreachable {
			return false, answer.Err
		}
	}

	const page = 4096
	pages := func(i Image) (int64, error) {
		return readImage(i.Path, func(f *os.File) (int64, error) {
			if i.Format == "qcow2" {
				size, err := qcow2.ReadSize(f)
				return int64((size + page - 1) / page), err
			}
			size, err := f.Seek(0, io.SeekEnd)
			return (size + page - 1) / page, err
		})
	}
	return storageid.Once(ctx, storageid.WorkPatience, "read the size of "+o.Path, func() (bool, error) {
		first, firstErr := pages(Image{Path: o.Path, Format: o.Format})
		second, secondErr := pages(copied)
		// Once the guest has left a copy, that is renamed for a resync, or deleted.
		if left, known := newest.Contents[copied.Path]; known && copied.Format == "raw" && errors.Is(secondErr, os.ErrNotExist) {
			second, secondErr = (left.Size+page-1)/page, nil
		}
		err := errors.Join(firstErr, secondErr)
		if failed := new(os.PathError); errors.As(err, &failed) && !errors.Is(err, os.ErrNotExist) {
			return false, err
		}
		return err == nil && first == second, nil // A missing file or a foreign header is an answer.
	})
}

// HasSnapshots reports whether a set-aside image has internal snapshots, which no other copy of the disk has.
func (o Own) HasSnapshots(ctx context.Context) (bool, error) {
	if o.Format != "qcow2" {
		return false, nil
	}
	return AtEitherName(ctx, o, func(path string) (bool, error) {
		return storageid.Call(ctx, path, func() (bool, error) {
			return readImage(path, func(f *os.File) (bool, error) { return qcow2.HasSnapshots(f) })
		})
	})
}

// RetireOwn records that a disk has been moved to another image of its owner. If that has taken the name of the disk's
// set-aside file, the file is deleted, provided that isObsolete agrees.
func RetireOwn(ctx context.Context, h *virt.Host, uuid string, m apiv1.MovedDisk, isObsolete func(Own) bool) error {
	return editOwn(ctx, h, uuid, func(e *ownEdit) error {
		i := slices.IndexFunc(e.Images, func(o Own) bool { return o.Target == m.Target && !o.Retired })
		if i < 0 {
			return nil
		}
		o := &e.Images[i]
		o.Retired = true
		if !o.IsAside || o.Block || o.Name != m.To || !runsFromNewImage(ctx, h, m) || !isObsolete(*o) {
			return e.save()
		}

		err := changeStorage(ctx, o.Aside, func() error {
			return asuser.OrOwner(filepath.Dir(o.Aside), func() error { return durable.Remove(o.Aside) })
		})
		if err != nil {
			return errors.Join(fmt.Errorf("delete the outdated image: %w", err), e.save())
		}
		refreshPoolOf(ctx, h, o.Name)
		e.Images = slices.Delete(e.Images, i, i+1)
		return e.save()
	})
}
