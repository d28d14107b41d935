package image

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// This file relates a guest's own images to what other hosts do with the guest and with those images.
//
// An own image on a share is within reach of all hosts. While the host with its record is down, the guest's primary
// renames it instead, and keeps no record. That harms no QEMU that has the file open, so it needs no fencing. The
// first host finds the file again by its identity, and then completes or undoes the rename.

// maxAsideNames is how many set-aside names one host tries, and the other searches.
const maxAsideNames = 8

// SharedImage returns the identity by which other hosts recognize the image. It is false unless they can rename it.
func (o Own) SharedImage() (core.SharedImage, bool) {
	file := o.ID.File
	return core.SharedImage{Target: o.Target, Path: o.Name, Inode: file.Inode, Born: file.Born, Handle: file.Handle},
		o.Shared && !o.Retired && o.Name != "" && file.Inode != 0
}

// OfOtherHost describes the image of another host. It is false unless that still has its name, on a share of this host.
func OfOtherHost(ctx context.Context, h *virt.Host, s core.SharedImage) (Own, bool) {
	o := Own{Target: s.Target, Path: s.Path, Name: s.Path, Shared: true}
	o.ID = storageid.ID{Name: s.Path, File: storageid.Node{Inode: s.Inode, Born: s.Born, Handle: s.Handle}}
	if !o.isAt(ctx, o.Name) {
		return o, false
	}
	share, _ := SharedOn(ctx, h, o.Name) // After an error, it is left alone.
	return o, share != ""
}

// isAt reports whether a name is known to be that of the file itself, and not of a link to it.
func (o Own) isAt(ctx context.Context, name string) bool {
	entry, err := lookAt(ctx, name)
	return err == nil && entry.exists && entry.target == "" && o.resolve(ctx, name).State == storageid.Present
}

// RenameForOtherHost sets aside a result of OfOtherHost, and returns its new name. holds is called just before the
// rename. If that is false, the name is "".
func (o Own) RenameForOtherHost(ctx context.Context, holds func() bool) (string, error) {
	for n := 1; n <= maxAsideNames; n++ {
		switch entry, err := lookAt(ctx, o.asideName(n)); {
		case err != nil:
			return "", err
		case entry.exists:
		case !o.isAt(ctx, o.Name) || !holds():
			return "", nil
		default:
			return o.asideName(n), o.rename(ctx, o.Name, o.asideName(n))
		}
	}
	return "", fmt.Errorf("the first %d set-aside names of %s are taken", maxAsideNames, o.Name)
}

// FollowRenames records the new names of a guest's images that another host has renamed, so that SetAside and Reclaim
// find them. An image gets its name back if needed says so. That receives whether a domain of this host uses the image.
func FollowRenames(ctx context.Context, h *virt.Host, uuid string, needed func(inUse bool) bool) error {
	return editOwn(ctx, h, uuid, func(e *ownEdit) (err error) {
		for i := range e.Images {
			if _, shared := e.Images[i].SharedImage(); shared && !e.Images[i].IsAside {
				err = errors.Join(err, e.followRename(ctx, &e.Images[i], needed))
			}
		}
		return err
	})
}

func (e *ownEdit) followRename(ctx context.Context, o *Own, needed func(inUse bool) bool) error {
	aside, err := o.findRenamed(ctx)
	if err != nil || aside == "" {
		return err
	}
	e.assignAside(o, aside)
	if err := e.save(); err != nil {
		return err
	}

	inUse, err := InUse(ctx, e.host, []string{o.Path, o.Name}, e.uuid)
	if err != nil && !inUse {
		return err
	}
	if entry, err := lookAt(ctx, o.Name); err != nil || entry.exists || o.Mixed || !needed(inUse) {
		return err
	}
	if err := o.rename(ctx, o.Aside, o.Name); err != nil {
		return err
	}
	e.host.Log.Info("an image that another host had set aside has its name again", "domain", e.Guest, "image", o.Path)
	o.Aside = ""
	return e.save()
}

// findRenamed returns the set-aside name that the image has, or "" if it has none.
func (o Own) findRenamed(ctx context.Context) (string, error) {
	if answer := o.resolve(ctx, o.Name); answer.State == storageid.Present {
		return "", nil
	}
	for n := 1; n <= maxAsideNames; n++ {
		entry, err := lookAt(ctx, o.asideName(n))
		if err != nil {
			return "", err
		}
		if !entry.exists || entry.target != "" {
			continue
		}
		switch answer := o.resolve(ctx, o.asideName(n)); answer.State {
		case storageid.Present:
			return o.asideName(n), nil
		case storageid.Unreachable:
			return "", answer.Err
		}
	}
	return "", nil
}

// SharedInUse is InUse for the names of an image that another host has on a share. inode is 0 for a device. A name that
// leads to a local file of this host does not count.
func SharedInUse(ctx context.Context, h *virt.Host, paths []string, inode uint64, obsoleteUUID string) (bool, error) {
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		id, err := storageid.Identify(ctx, path)
		if err != nil || id.File.Inode == inode {
			return path == ""
		}
		share, err := SharedOn(ctx, h, path)
		return err == nil && share == ""
	})
	if len(paths) == 0 {
		return false, nil
	}
	return InUse(ctx, h, paths, obsoleteUUID)
}

// ContinueOwn moves a guest's own files to a timeline that began with a complete copy of them, if unchanged agrees. They
// then have no writes that the guest lacks.
func ContinueOwn(ctx context.Context, h *virt.Host, uuid string, timeline uint64, unchanged func(target, path string) bool) error {
	return editOwn(ctx, h, uuid, func(e *ownEdit) error {
		for i, o := range e.Images {
			if o.Timeline == timeline || o.Retired || o.Mixed || o.Block || o.onNetwork() {
				continue
			}
			same, err := storageid.Call(ctx, o.Path, func() (bool, error) {
				return unchanged(o.Target, o.Path) || o.Aside != "" && unchanged(o.Target, o.Aside), nil
			})
			if err != nil {
				return err
			}
			if same {
				e.Images[i].Timeline = timeline
			}
		}
		return e.save()
	})
}

// leadsTo reports whether path is a name of the image, even through links, and even while that name is free.
func (o Own) leadsTo(path string) bool {
	if o.Is(path) || !filepath.IsAbs(path) || o.onNetwork() {
		return o.Is(path)
	}
	same, _ := storageid.Call(context.Background(), path, func() (bool, error) { // After an error, it may be another one.
		names := withRealDirs(o.Path, o.Name, o.Aside)
		return slices.ContainsFunc(withRealDirs(linkChain(path)...), func(name string) bool { return slices.Contains(names, name) }), nil
	})
	return same
}

// withRealDirs resolves the links in the directories of paths, and omits those for which that fails.
func withRealDirs(paths ...string) (resolved []string) {
	for _, path := range paths {
		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
			resolved = append(resolved, filepath.Join(dir, filepath.Base(path)))
		}
	}
	return resolved
}
