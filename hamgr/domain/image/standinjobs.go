package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// This file grows, merges and relocates a disk of a guest that is off, through a stand-in.

// GrowOff enlarges a disk of a guest that is off. It never shrinks one. Errors: ErrStarted.
func GrowOff(ctx context.Context, h *virt.Host, name, target string, bytes uint64) error {
	return withStandIn(ctx, h, name, target, func(ctx context.Context, s *standIn) error {
		return h.WithDomain(ctx, s.name, "grow "+target+" through", func(d *libvirt.Domain) error {
			return growPaused(d, target, bytes)
		})
	})
}

// resizable is the part of libvirt.Domain that resizes a disk.
type resizable interface {
	GetBlockInfo(disk string, flags uint32) (*libvirt.DomainBlockInfo, error)
	BlockResize(disk string, size uint64, flags libvirt.DomainBlockResizeFlags) error
	restrainable
}

func growPaused(d resizable, target string, bytes uint64) error {
	now, err := d.GetBlockInfo(target, 0) // The caller has read the size without a lock.
	if err != nil || now.Capacity >= bytes {
		return err
	}
	if err := d.BlockResize(target, bytes, libvirt.DOMAIN_BLOCK_RESIZE_BYTES); err != nil {
		return err
	}
	return flushPaused(d)
}

// MergeOff is Return.Run for one disk of a guest that is off. Errors: ErrStarted.
func MergeOff(ctx context.Context, h *virt.Host, name, target string, progress func(done, total uint64)) error {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if err := SettleBeforeStart(ctx, h, name, i.UUID); err != nil {
		return err
	}
	return withStandIn(ctx, h, name, target, func(ctx context.Context, s *standIn) error {
		overlays, err := ownOverlays(ctx, h, s.guest)
		if err != nil {
			return err
		}
		for _, o := range overlays {
			if o.target != target {
				continue
			}
			if err := o.checkSound(ctx, h, i.UUID, s.name); err != nil {
				return fmt.Errorf("cannot merge into %s: %w", o.own.Path, err)
			}
		}
		return s.merge(ctx, func(o ownOverlay) error {
			if err := allowWritesInAppArmor(ctx, s.uuid, o.own.Location()); err != nil {
				return err
			}
			return runOrGiveUp(ctx, h, s.name, standInMergeJob(target, progress))
		})
	})
}

func standInMergeJob(target string, progress func(done, total uint64)) blockJob {
	job := mergeJob(target)
	job.progress, job.afterPivot = progress, func() {} // With afterPivot, the image is flushed.
	return job
}

// merge calls commit to merge the disk's overlay in the stand-in. The overlay stays valid until the guest runs, so the
// guest is switched only afterwards.
func (s *standIn) merge(ctx context.Context, commit func(ownOverlay) error) error {
	overlays, err := ownOverlays(ctx, s.host, s.guest)
	for _, o := range overlays {
		if o.target != s.target {
			continue
		}
		r := Return{Guest: s.guest.Name, UUID: s.guest.UUID}
		r.Commit = func(_ string, beforePivot func() error, afterPivot func()) error {
			if err := commit(o); err != nil {
				return err
			}
			if err := s.checkOff(ctx); err != nil {
				return err
			}
			if err := beforePivot(); err != nil {
				return err
			}
			if err := s.switchToBase(ctx, o); err != nil {
				return err
			}
			afterPivot()
			return nil
		}
		err = r.merge(ctx, s.host, o, time.Time{})
		return errors.Join(err, settleAfter(ctx, s.host, r.UUID))
	}
	return err
}

// switchToBase changes the guest's definition as libvirt does at a pivot. That must precede the note of the switch, after
// which the overlay is deleted even if the guest has been started from it.
func (s *standIn) switchToBase(ctx context.Context, o ownOverlay) error {
	format, err := storage.BaseFormat(o.path)
	if err != nil {
		return err
	}
	n := mergeNote{Guest: o.guest, Target: o.target, Overlay: o.path, Base: o.known, Format: format}
	// The note is settled by the definition, so no change of that may be pending.
	return n.redefine(context.WithoutCancel(ctx), s.host, o.own, o.known)
}

// RelocateOff is Relocate for a guest that is off. It calls switched once the guest's definition has the new image, while
// the stand-in still uses that image. Errors: ErrStarted.
func RelocateOff(
	ctx context.Context, h *virt.Host, name string, m apiv1.MovedDisk, progress func(done, total uint64), switched func(),
) error {
	defer showInPool(ctx, h, m)
	return relocateOff(ctx, h, name, m, switched, func(s *standIn) guestDisk {
		return newLibvirtDisk(h, s.name, m.Target, progress)
	})
}

func relocateOff(
	ctx context.Context, h *virt.Host, name string, m apiv1.MovedDisk, switched func(), diskOf func(*standIn) guestDisk,
) error {
	r := relocation{host: h, guest: name, move: m, off: true}
	err := withStandIn(ctx, h, name, m.Target, func(ctx context.Context, s *standIn) error {
		disk := &standInDisk{guestDisk: diskOf(s), guest: s.guest.Domain}
		r.disk = disk
		if err := r.run(ctx); err != nil {
			return err
		}
		if err := s.adopt(ctx, disk.copiedTo, m); err != nil {
			return fmt.Errorf("switch the definition: %w", err)
		}
		switched()
		return nil
	})
	if err != nil && r.claim.ID != (storageid.ID{}) { // This keeps an image that the definition or the stand-in has.
		err = errors.Join(err, r.claim.abandon(context.WithoutCancel(ctx), h, diskState{}, true))
	}
	return err
}

// standInDisk is the disk of a stand-in, for which new images are created as for its guest.
type standInDisk struct {
	guestDisk
	guest    *libvirtxml.Domain
	copiedTo *libvirtxml.DomainDiskSource
}

func (d *standInDisk) state(ctx context.Context) (diskState, error) {
	state, err := d.guestDisk.state(ctx)
	if state.domain != nil {
		state.domain = d.guest
	}
	return state, err
}

func (d *standInDisk) copy(ctx context.Context, to newImage, format string, beforePivot func() error) error {
	d.copiedTo = to.source
	return d.guestDisk.copy(ctx, to, format, beforePivot)
}

// adopt puts a copy in the place of the disk's image, in the guest's definition and in the record of its newest images.
func (s *standIn) adopt(ctx context.Context, source *libvirtxml.DomainDiskSource, m apiv1.MovedDisk) error {
	h, name := s.host, s.guest.Name
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil {
		return err
	}
	defined, err := t.Domain()
	if err != nil {
		return err
	}
	if stateOfDisk(defined, s.target).source != stateOfDisk(s.guest.Domain, s.target).source {
		return errors.New("the disk was replaced meanwhile")
	}
	for _, disk := range t.Devices("disk") {
		if virt.TargetDev(disk) == s.target {
			replaceImage(disk, source, m.Format)
		}
	}
	if err := s.checkOff(ctx); err != nil {
		return err
	}

	ctx = context.WithoutCancel(ctx) // The caller must learn the result.
	// WithDomain keeps CheckNewest from seeing the definition without the record.
	return h.WithDomain(ctx, name, "switch the disk of", func(d *libvirt.Domain) error {
		r, err := loadRecord(recordPath(h, name))
		if err != nil {
			return err
		}
		if err := h.Redefine(ctx, name, text, t.String()); err != nil {
			return err
		}
		// The stand-in has unlocked the old image, so the guest may just have been started from it.
		if now, err := virt.ParseDomain(d, 0); err != nil || !SameImage(stateOfDisk(now, s.target).source, m.To) {
			return errors.Join(cmp.Or(err, ErrStarted), h.Define(ctx, text))
		}
		if err := virt.FlushDefinitions(); err != nil {
			return err
		}
		r.replace(s.target, Image{Path: SourceID(source), Format: m.Format}, func(string) bool { return true })
		return r.save(recordPath(h, name))
	})
}

// replaceImage changes a <disk> element as libvirt does after a block copy.
func replaceImage(disk *etree.Element, source *libvirtxml.DomainDiskSource, format string) {
	built := guestxml.Build("disk", &libvirtxml.DomainDisk{Source: source})
	disk.CreateAttr("type", built.SelectAttrValue("type", ""))
	for _, child := range []string{"source", "backingStore", "auth", "encryption"} {
		guestxml.Put(disk, child, virt.CopyElement(built.SelectElement(child)))
	}
	if driver := disk.SelectElement("driver"); driver != nil { // libvirt adds one to each definition for QEMU.
		driver.CreateAttr("type", format)
		driver.RemoveAttr("discard_no_unref")
		guestxml.Put(driver, "metadata_cache", nil)
	}
}
