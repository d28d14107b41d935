package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file lets the host that a guest has just left become its backup host without receiving the whole disks again.
// A copy is a set of the guest's disk images on one host, and the replica is the copy that replication writes to. The
// standby is the backup host's side of the replication, with a paused QEMU that is ready to run the guest. A bitmap
// resync sends only the blocks that a dirty bitmap in the primary's QEMU marks as written.
//
// Each standby adds such a bitmap before the guest runs in it, so after a move the bitmap holds all writes on the new
// host. The previous host has a record (node.Handover) that identifies its disks as they were at the move. It reuses
// them in one of two ways:
//
//   - A copy that hamgr created is demoted to a replica, and updated in place by a bitmap resync.
//   - A user's own images are never written to. Their unchanged blocks are cloned or copied into a new replica.
//
// If the bitmap or the record is missing, or a file has changed, the resync compares checksums instead.

// trackWrites starts the dirty bitmap of a standby whose QEMU is waiting for the guest.
func (s *standby) trackWrites(ctx context.Context) {
	if len(s.hello.Disks) == 0 {
		return
	}
	monitor := s.set.node.Libvirt.Monitor(s.hello.Domain)
	if err := mirror.MarkAll(ctx, monitor, wire.HandoverOf(s.hello.Session).Bitmap()); err != nil {
		s.log.Info("the standby cannot track writes; the resync after a move will compare checksums", "err", err)
	}
}

// usableHandover returns the record of the disks that the guest has left here, or nil if they cannot be reused. Their
// files must be unchanged, and the primary must still have the bitmap that began at the move. The primary lists the
// starting points of its bitmaps in hello.Known, and Handover.Moment is the one of the move.
func (s *standby) usableHandover() *node.Handover {
	h, found, err := s.set.node.HandoverOf(s.hello.UUID).Load()
	if err == nil && (!found || !slices.Contains(s.hello.Known, h.Moment())) {
		return nil
	}
	if err == nil {
		err = storage.CheckVersions(h.Files)
	}
	if err != nil {
		s.log.Info("the disks from before the move cannot be reused without comparing checksums", "cause", err)
		return nil
	}
	return &h
}

// demotePrevious turns the copy that the guest ran from before a move into a replica, if that is possible.
func (s *standby) demotePrevious() {
	h := s.usableHandover()
	if h == nil {
		return
	}
	copies, _ := s.set.copiesOf(s.id()) // resumeDisks reports the error
	i := slices.IndexFunc(copies, func(c diskstore.Copy) bool { return holdsAll(c.Dir, h) })
	if i < 0 {
		return
	}
	if err := s.demote(copies[i], h); err != nil {
		s.log.Info("the disks from before the move cannot be updated in place", "cause", err)
	}
}

// holdsAll reports whether all images of a handover are at the paths that a replica in dir would use.
func holdsAll(dir string, h *node.Handover) bool {
	for target, image := range h.Images {
		if image.Format != "raw" || image.Path != filepath.Join(dir, target+".raw") {
			return false
		}
	}
	return true
}

// demote turns c into a replica. The resync will overwrite it, so the conditions of a deletion apply: a newer copy must
// exist, and no guest or image may use this one. The record of the move is removed first. If storage.Demote fails after
// that, the resync compares checksums.
func (s *standby) demote(c diskstore.Copy, h *node.Handover) error {
	// A disk with a backing image is an overlay on shared storage now, which a raw image cannot replicate.
	sameDisk := func(a, b wire.Disk) bool { return a.Target == b.Target && a.Size == b.Size && b.Backing == nil }
	if !slices.EqualFunc(h.Hello.Disks, s.hello.Disks, sameDisk) {
		return errors.New("the guest's disks have changed")
	}
	ctx, cancel := context.WithTimeout(s.ctx, askTimeout) // limits asking libvirt whether the files are in use
	defer cancel()
	n := s.set.node
	return n.Disks().Release(c, s.set.deletion(ctx, c, c.UUID), func() error {
		if err := storage.CheckVersions(h.Files); err != nil {
			return err
		}
		if err := n.HandoverOf(c.UUID).Remove(); err != nil { // the resync changes the files
			return fmt.Errorf("remove the record of the move: %w", err)
		}
		return storage.Demote(c.Dir, h.Hello, h.Time)
	})
}

// takeFromPrevious fills the new replica from the images that the guest ran from before a move. It reports whether that
// is possible.
func (s *standby) takeFromPrevious() bool {
	h := s.usableHandover()
	if h == nil {
		return false
	}
	older, err := s.openImages(h.Images)
	if err != nil {
		s.log.Info("the disks from before the move cannot be read", "cause", err)
		return false
	}
	s.disks.TakeUnchanged(older, new(h.Moment()), h.Files)
	return true
}
