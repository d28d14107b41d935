package image

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file points a guest's definition back at its newest images.

// UseNewest changes a guest's definition to use the newest images wherever a report from CheckNewest shows older ones.
func UseNewest(ctx context.Context, h *virt.Host, report apiv1.GuestDisks) error {
	record, err := loadRecord(recordPath(h, report.Domain))
	if err != nil {
		return err
	}
	text, t, err := h.ReadDefinition(ctx, report.Domain)
	if err != nil {
		return err
	}

	for _, disk := range t.Devices("disk") {
		i := slices.IndexFunc(report.Disks, func(d apiv1.DiskFile) bool {
			return d.Target == virt.TargetDev(disk) && d.Defined != ""
		})
		if i < 0 {
			continue
		}
		newest := Image{Path: report.Disks[i].Newest, Format: report.Disks[i].Format}
		var backing []Image
		if h.Images.Owns(newest.Path) {
			if chain, err := WithTemplates(ctx, newest); err == nil { // The start reports a missing image.
				backing = chain[1:]
			}
		}
		if err := record.attach(disk, newest, backing...); err != nil {
			return err
		}
	}

	if err := checkAttachedOnce(t, report); err != nil {
		return err
	}
	UseOwnersNames(h, t)
	return h.Redefine(ctx, report.Domain, text, t.String())
}

// ConfirmNewest records the user's word that the paths of the newest images lead to those images, wherever a report
// from CheckNewest could not recognize them. The next check identifies them again.
func ConfirmNewest(ctx context.Context, h *virt.Host, report apiv1.GuestDisks) error {
	// WithDomain serializes this with CheckNewest.
	return h.WithDomain(ctx, report.Domain, "record the disks of", func(*libvirt.Domain) error {
		r, err := loadRecord(recordPath(h, report.Domain))
		if err != nil {
			return err
		}
		for _, d := range report.Disks {
			if d.Unrecognized() {
				delete(r.Identities, d.Newest)
				r.Replaced = true
			}
		}
		return r.save(recordPath(h, report.Domain))
	})
}

// attach changes a <disk> element to use one of the record's images.
func (r diskRecord) attach(disk *etree.Element, image Image, backing ...Image) error {
	SetSource(disk, image, backing...)
	if filepath.IsAbs(image.Path) {
		setPath(disk.SelectElement("source"), image.Path, isDevice(image.Path))
		return nil
	}

	doc := etree.NewDocument()
	if err := doc.ReadFromString(r.Sources[image.Path]); err != nil || doc.Root() == nil {
		return fmt.Errorf("there is no record of how to connect to %s; attach it with virsh edit", image.Path)
	}
	disk.CreateAttr("type", doc.Root().SelectAttrValue("type", ""))
	for _, child := range []string{"source", "auth", "encryption"} {
		guestxml.Put(disk, child, virt.CopyElement(doc.Root().SelectElement(child)))
	}
	return nil
}

func checkAttachedOnce(t guestxml.Tree, report apiv1.GuestDisks) error {
	domain, err := t.Domain()
	if err != nil {
		return err
	}
	for _, d := range report.Disks {
		attachedElsewhere := slices.ContainsFunc(guestxml.Devices(domain).Disks, func(disk libvirtxml.DomainDisk) bool {
			same := disk.Source != nil && SameImage(SourceID(disk.Source), d.Newest)
			return same && disk.Target != nil && disk.Target.Dev != d.Target
		})
		if d.Defined != "" && attachedElsewhere {
			return fmt.Errorf("%s is already attached under another target than %s", d.Newest, d.Target)
		}
	}
	return nil
}
