package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file lets the host that a guest has just left become its backup host without receiving the whole disks again.
//
// Each standby adds a dirty bitmap before the guest runs in it, so after a move the bitmap holds all writes on the new
// host. The previous host has a record (node.Handover) that identifies its disks as they were at the move. It reuses
// them in one of two ways:
//
//   - A copy that hamgr created is demoted to a replica, and updated in place by a bitmap resync.
//   - A user's own images are never written to. Their unchanged blocks are cloned or copied into a new replica.
//
// If the bitmap or the record is missing, or a file has changed, the resync compares checksums instead.

// trackWrites starts the dirty bitmap of a standby whose QEMU is waiting for the guest.
func (r *replica) trackWrites(ctx context.Context) {
	if len(r.hello.Disks) == 0 {
		return
	}
	monitor := r.node.Libvirt.Monitor(r.hello.Domain)
	if err := mirror.MarkAll(ctx, monitor, wire.HandoverOf(r.hello.Session).Bitmap()); err != nil {
		r.log.Info("the standby cannot track writes; the resync after a move will compare checksums", "err", err)
	}
}

// usableHandover returns the record of the disks that the guest has left here, or nil if they cannot be reused. Their
// files must be unchanged, and the primary must still have the bitmap that began at the move. The primary lists the
// starting points of its bitmaps in hello.Known, and Handover.Moment is the one of the move.
func (r *replica) usableHandover() *node.Handover {
	h, found, err := r.node.HandoverOf(r.hello.UUID).Load()
	if err == nil && (!found || !slices.Contains(r.hello.Known, h.Moment())) {
		return nil
	}
	if err == nil {
		err = storage.CheckVersions(h.Files)
	}
	if err != nil {
		r.log.Info("the disks from before the move cannot be reused without comparing checksums", "cause", err)
		return nil
	}
	return &h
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

// demotePrevious turns the copy that the guest ran from before a move into a replica, if there is one. The resync will
// overwrite it, so the conditions of a deletion apply: a newer copy must exist, and no guest or image may use this one.
// The record of the move is removed first. If storage.Demote fails after that, the resync compares checksums.
func (r *replica) demotePrevious(h *node.Handover) error {
	copies, err := r.host.copiesOf(guestIn(r.hello))
	i := slices.IndexFunc(copies, func(c diskstore.Copy) bool { return h != nil && holdsAll(c.Dir, h) })
	// A disk with a backing image is an overlay on shared storage now, which a raw image cannot replicate.
	sameDisk := func(a, b wire.Disk) bool { return a.Target == b.Target && a.Size == b.Size && b.Backing == nil }
	if i < 0 || !slices.EqualFunc(h.Hello.Disks, r.hello.Disks, sameDisk) {
		return err
	}
	if err := cmp.Or(r.node.Storage.Failed(copies[i].Dir), r.host.checkPools(copies[i])); err != nil {
		return err
	}
	return r.node.Disks().Release(copies[i], r.host.deletion(r.ctx, copies[i], r.hello.UUID), func() error {
		changed := storage.CheckVersions(h.Files) // The record is removed in either case.
		if err := errors.Join(changed, r.node.HandoverOf(r.hello.UUID).Remove()); err != nil {
			return err
		}
		return storage.Demote(copies[i].Dir, h.Hello, h.Time)
	})
}

// readLimit limits a read from an older image, because the guest's writes may wait for it.
const readLimit = 2 * time.Second

// takeFromOlder fills a new replica from disks on this host, which are only read. The images that the guest ran from
// before a move need no comparison. Otherwise the newest older disks are the source of a checksum resync.
func (r *replica) takeFromOlder() {
	h := r.usableHandover()
	images, unlisted := r.olderImages(h)
	for _, older := range images {
		if err := r.host.checkSource(older.Path); err != nil {
			r.log.Info("the older disks on this host cannot be read", "cause", err)
			return
		}
	}
	switch older, err := r.openImages(images); {
	case err != nil:
		r.log.Info("no older copy can be used for a checksum resync", "cause", cmp.Or(unlisted, err))
	case h != nil:
		r.disks.TakeUnchanged(older, new(h.Moment()), h.Files)
		r.resync = protocol.ResyncLocal
	default:
		if r.disks.TakeFrom(older); r.resync == protocol.ResyncFull {
			r.resync = protocol.ResyncChecksum
		}
	}
}

// olderImages returns the images of a usable handover, of an older copy in disk_dir, or of the guest's definition here.
func (r *replica) olderImages(usable *node.Handover) (map[string]image.Image, error) {
	copies, _ := r.host.copiesOf(guestIn(r.hello)) // without a source the resync is a full one
	if source, found := diskstore.ChecksumSource(copies, r.hello.Generation); found && usable == nil {
		images := map[string]image.Image{}
		for _, d := range r.hello.Disks {
			images[d.Target] = image.Image{Path: filepath.Join(source.Dir, d.Target+".raw"), Format: "raw"}
		}
		return images, nil
	}
	if h, found, _ := r.node.HandoverOf(r.hello.UUID).Load(); found { // the definition is removed after a move
		return h.Images, nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, standbyTimeout)
	defer cancel()
	return image.Defined(ctx, r.node.Libvirt, r.hello.Domain, r.hello.UUID)
}

// openImages opens one of images, which are indexed by target, for each disk of the guest. Disks may have been added or
// resized since, so it fails only if none can be opened.
func (r *replica) openImages(images map[string]image.Image) (older []storage.Older, err error) {
	var errs []error
	for _, d := range r.hello.Disks {
		disk, err := r.openImage(d, images[d.Target])
		if err != nil {
			disk, errs = emptyDisk{}, append(errs, fmt.Errorf("disk %s: %w", d.Target, err))
		}
		older = append(older, disk)
	}
	if len(errs) == len(older) {
		return nil, errors.Join(errs...)
	}
	return older, nil
}

// openImage opens a raw image directly, so that its blocks can be cloned. Other formats are read by a QEMU without a
// guest.
func (r *replica) openImage(d wire.Disk, from image.Image) (storage.Older, error) {
	switch {
	case from.Path == "" || image.IsFirmwareTarget(d.Target):
		return nil, os.ErrNotExist
	case from.Format == "raw":
		return asuser.Read(from.Path, os.Open)
	}
	file := mirror.Image{Name: d.Target, Path: from.Path, Format: from.Format}
	open, err := image.Open(r.ctx, r.node.Libvirt, readLimit, file)
	if err != nil {
		return nil, err
	}
	return open[0], nil
}

// emptyDisk stands for a disk that is sent in full: a new one, the UEFI variables or the TPM state.
type emptyDisk struct{}

func (emptyDisk) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }
func (emptyDisk) Close() error                      { return nil }
