package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file lets the host that a guest has just left become its backup host without receiving the whole disks again.
//
// Each standby adds a dirty bitmap before the guest runs in it, so after a move the bitmap holds all writes on the new
// host. The previous host has a record (node.Handover) that identifies its disks as they were at the move. It reuses
// them in one of two ways:
//
//   - A copy that hamgr created is demoted to a replica.
//   - The image of the guest's owner gets an empty overlay, which is the replica.
//
// A guest can have disks of both kinds. Either way, a bitmap resync brings the replica up to date.
//
// If the bitmap or the record is missing, or a file has changed, the resync compares checksums instead.

// usableHandover returns the record of the disks that the guest has left here, or nil if they cannot be reused. Their
// files must be unchanged, and the primary must still have the bitmap that began at the move. The primary lists the
// starting points of its bitmaps in hello.Known, and Handover.Moment is the one of the move.
func (r *replica) usableHandover() *node.Handover {
	h, err := r.loadHandover()
	if err != nil {
		r.log.Info("the disks from before the move cannot be reused without comparing checksums", "cause", err)
	}
	return h
}

// loadHandover is usableHandover, but returns the reason if a record that applies cannot be used.
func (r *replica) loadHandover() (*node.Handover, error) {
	h, found, err := r.node.HandoverOf(r.hello.UUID).Load()
	if err != nil {
		return nil, err
	}
	if !found || !slices.Contains(r.hello.Known, h.Moment()) {
		return nil, nil
	}
	if err := r.checkLeft(&h); err != nil {
		return nil, err
	}
	return &h, nil
}

// checkLeft returns an error unless the files of a handover are unchanged. Some may have been set aside since.
func (r *replica) checkLeft(h *node.Handover) error {
	for _, then := range h.Files {
		o, isOwn, err := image.OwnAt(r.node.Libvirt, r.hello.UUID, then.Path)
		switch {
		case err != nil:
		case then.Device && (!o.IsAside || o.Stamp != h.Stamps[then.Path]):
			err = fmt.Errorf("%s has not been set aside since the move", then.Path)
		case then.Device: // basesFor has checked that it is still read-only.
		case isOwn && o.IsAside:
			err = r.checkRenamed(then, o)
		default:
			_, err = storageid.Call(r.ctx, then.Path, func() (any, error) {
				return nil, storage.CheckVersions([]storage.FileVersion{then})
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRenamed is checkLeft for a file that is set aside. The rename has changed its ctime.
func (r *replica) checkRenamed(then storage.FileVersion, o image.Own) error {
	_, err := storageid.Call(r.ctx, o.Aside, func() (any, error) {
		return nil, asuser.OrOwner(o.Aside, func() error {
			now, err := storage.VersionsOf([]string{o.Aside})
			if err != nil {
				return err
			}
			touched := o.Left.Changed > then.Changed || now[0].Changed > max(then.Changed, o.Renamed)
			if then.Path = o.Aside; touched || !then.SameWrites(now[0]) {
				return fmt.Errorf("%s has changed", o.Aside)
			}
			return nil
		})
	})
	return err
}

// leftDisks says how the images of a handover become a replica.
type leftDisks struct {
	dir     string        // of the copy that has some of them; "" if all belong to the owner
	bases   storage.Bases // of the disks that need an overlay
	ranFrom []string      // the targets of those that have one already
}

// sortLeft returns false if one of the images can be neither demoted nor a base.
func (r *replica) sortLeft(h *node.Handover, bases storage.Bases) (left leftDisks, ok bool) {
	for target, was := range h.Images {
		base, hasBase := bases.Of(target)
		o, _, _ := image.OwnAt(r.node.Libvirt, r.hello.UUID, was.Path) // After an error, it is not reused.
		dir, name := filepath.Dir(was.Path), filepath.Base(was.Path)
		switch {
		case hasBase && o.Aside == base.File:
			left.bases = append(left.bases, base)
			continue
		case hasBase && name == storage.OwnOverlayName(target):
			left.bases, left.ranFrom = append(left.bases, base), append(left.ranFrom, target)
		case was.Format != "raw" || name != target+".raw":
			return left, false
		}
		if left.dir = cmp.Or(left.dir, dir); left.dir != dir {
			return left, false
		}
	}
	return left, len(h.Images) > 0
}

// demotePrevious turns the disks that the guest ran from before a move into a replica, if they allow that. If it fails,
// the resync compares checksums.
func (r *replica) demotePrevious(h *node.Handover, bases storage.Bases) error {
	// A disk with a backing image is an overlay on shared storage now, which those disks cannot replicate.
	sameDisk := func(a, b wire.Disk) bool { return a.Target == b.Target && a.Size == b.Size && b.Backing == nil }
	if h == nil || !slices.EqualFunc(h.Hello.Disks, r.hello.Disks, sameDisk) {
		return nil
	}
	left, ok := r.sortLeft(h, bases)
	if !ok {
		return errors.New("no replica can lie over one of the guest's images")
	}
	copies, err := r.host.copiesOf(guestIn(r.hello))
	if err != nil {
		return err
	}

	if left.dir == "" {
		return r.layOverOwnImages(h, left, copies)
	}
	if i := slices.IndexFunc(copies, func(c diskstore.Copy) bool { return c.Dir == left.dir }); i >= 0 {
		return r.demoteCopy(h, left, copies[i])
	}
	return nil
}

// layOverOwnImages creates the replica of a guest that has left only images of its owner.
func (r *replica) layOverOwnImages(h *node.Handover, left leftDisks, copies []diskstore.Copy) error {
	store, guest, dir := r.node.Disks(), guestIn(r.hello), r.diskDir()
	if slices.ContainsFunc(copies, func(c diskstore.Copy) bool { return c.Dir == dir }) { // An earlier attempt has made it.
		return nil
	}
	if err := cmp.Or(r.node.Storage.Failed(r.node.DiskDir), store.CheckFree(guest, r.hello.Generation, r.node.Cluster.State())); err != nil {
		return err
	}
	places := r.placeOverlays(left)

	dirs := r.host.dirsOf(r.hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	if err := storage.CreateSealed(dir, h.Hello, h.Time, places, left.bases); err != nil {
		return err
	}
	return errors.Join(store.Claim(guest, r.hello.Generation), r.forgetHandover())
}

// placeOverlays returns the pools of the new overlays.
func (r *replica) placeOverlays(left leftDisks) storage.Pools {
	disks := slices.DeleteFunc(withoutBases(r.hello.Disks, left.bases), func(d wire.Disk) bool {
		_, isOverlay := left.bases.Of(d.Target)
		return !isOverlay || slices.Contains(left.ranFrom, d.Target)
	})
	return r.host.Place(r.ctx, r.node, guestIn(r.hello), disks)
}

func (r *replica) forgetHandover() error {
	return r.node.NoteWrites.Do(r.node.HandoverOf(r.hello.UUID).Remove)
}

// rewriteLimit limits the time to rewrite the overlays that a guest has run from. The primary waits for it.
const rewriteLimit = 30 * time.Second

// demoteCopy makes a replica of the copy that has some of the guest's disks. The resync will overwrite it, so the
// conditions of a deletion apply: a newer copy must exist, and no guest or image may use this one. The record of the
// move is removed first.
func (r *replica) demoteCopy(h *node.Handover, left leftDisks, c diskstore.Copy) error {
	if err := r.node.Storage.Failed(c.Dir); err != nil {
		return err
	}
	if err := r.host.checkPools(c); err != nil {
		return err
	}
	places := r.placeOverlays(left)

	return r.node.Disks().Release(c, r.host.deletion(r.ctx, c, r.hello.UUID), func() error {
		changed := r.checkLeft(h) // The record is removed in either case.
		if err := errors.Join(changed, r.forgetHandover()); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeoutCause(r.ctx, rewriteLimit, errors.New("the guest has written too much to it"))
		defer cancel()
		if err := storage.AddOverlays(ctx, c.Dir, h.Hello.Disks, places, left.bases, left.ranFrom); err != nil {
			return err
		}
		return storage.Demote(c.Dir, h.Hello, h.Time)
	})
}
