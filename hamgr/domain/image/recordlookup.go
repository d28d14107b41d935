package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// This file finds out what has become of the files and devices in a record of newest images.

// examine returns Present, Gone or Unreachable for a recorded image. The FileInfo is valid if it is present. An image
// that was replaced in its place counts as present, because users compact and restore images in that way.
func (c comparison) examine(path string) (fs.FileInfo, storageid.Answer) {
	ctx := context.Background()
	info, err := statImage(ctx, path)
	switch {
	case err == nil:
		if err := c.recognize(path, info); err != nil {
			return nil, storageid.Answer{State: storageid.Unreachable, Err: err}
		}
		return info, storageid.Answer{State: storageid.Present}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, storageid.Answer{State: storageid.Unreachable, Err: err}
	}
	return nil, c.explainAbsence(ctx, path, err)
}

// explainAbsence tells a deleted image from one whose storage is not available. notFound is the error of its stat.
func (c comparison) explainAbsence(ctx context.Context, path string, notFound error) storageid.Answer {
	unreachable := storageid.Answer{
		State: storageid.Unreachable, Err: fmt.Errorf("%w; its storage may not be mounted", notFound),
	}

	// disk_dir is available, because it contains the record. A link that remains there leads into a pool.
	if virt.GenerationOf(c.diskDir, path) > 0 {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return storageid.Answer{State: storageid.Gone, Err: notFound}
		}
		return unreachable
	}

	id, known := c.record.Identities[path]
	if !known {
		return unreachable
	}
	if _, err := statImage(ctx, filepath.Dir(path)); err != nil {
		return unreachable
	}
	if answer := storageid.Resolve(ctx, id); answer.State == storageid.Gone {
		return answer
	}
	return unreachable
}

// checkStorage returns an error if a path no longer leads to the file system or the volume of the recorded image. An
// older image with the same name may lie below an empty mount point.
func (c comparison) checkStorage(path string) error {
	id, known := c.record.Identities[path]
	if !known {
		return nil
	}
	answer := storageid.Resolve(context.Background(), id)
	otherVolume := id.Label != "" && answer.State == storageid.Changed
	otherMount := errors.Is(answer.Err, storageid.ErrUnmounted) || errors.Is(answer.Err, storageid.ErrOtherFileSystem)
	if otherVolume || otherMount {
		return answer.Err
	}
	return nil
}

// wasCopiedInPlace reports whether a recorded path leads to other storage, on which the image has been recognized.
func (c comparison) wasCopiedInPlace(path string) bool {
	if c.checkStorage(path) == nil {
		return false
	}
	_, answer := c.examine(path)
	return answer.State == storageid.Present
}

// wasRenamed reports whether other is the very image that was recorded as newest.
func (c comparison) wasRenamed(newest, other string) bool {
	id := c.record.Identities[newest]
	id.Name = other
	return id.Distinct() && storageid.Resolve(context.Background(), id).State == storageid.Present
}

// identitiesFor returns the Identities of an updated record. Each run identifies its images once, and again if their
// storage is copied afterwards. An image that cannot be examined keeps its identity.
func (c comparison) identitiesFor(updated diskRecord) map[string]storageid.ID {
	ids := map[string]storageid.ID{}
	for _, image := range updated.Disks {
		id, known := c.record.Identities[image.Path]
		if !known || updated.Run != c.record.Run || c.run.ID == "" && c.wasCopiedInPlace(image.Path) {
			if found, err := storageid.Identify(context.Background(), image.Path); err == nil {
				id, known = found, true
			}
		}
		if known {
			ids[image.Path] = id
		}
	}
	return nilIfEmpty(ids)
}
