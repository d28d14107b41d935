package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file points a guest's definition back at its newest images.

// PrepareStart makes the definition of a guest that is off use its newest images. If it had to change the definition, it
// returns the problem that it has corrected. After an error, starting the guest could roll it back.
func PrepareStart(ctx context.Context, h *virt.Host, name string, last LastRun, thisHost string) (corrected string, err error) {
	report, err := CheckNewest(ctx, h, name, last, thisHost, false)
	if err != nil && !errors.Is(err, ErrNotRecorded) {
		return "", fmt.Errorf("check whether %s has its newest disks: %w", name, err)
	}
	return correctDefinition(ctx, h, report)
}

// correctDefinition is PrepareStart for a guest whose disks have been checked.
func correctDefinition(ctx context.Context, h *virt.Host, report apiv1.GuestDisks) (corrected string, err error) {
	if report.Running {
		return "", nil
	}

	record, err := loadRecord(recordPath(h, report.Domain))
	if err != nil {
		return "", err
	}
	if report.Problem() == "" {
		return "", checkNoNamesake(ctx, record, report.Domain)
	}
	if err := checkCorrectable(record, report); err != nil {
		return "", err
	}
	if err := UseNewest(ctx, h, report); err != nil {
		return "", fmt.Errorf("%s, and that cannot be corrected: %w", report.Problem(), err)
	}
	return report.Problem(), nil
}

// checkNoNamesake returns an error if a file below an empty mount point has the path of a newest image. A missing image
// passes, because a hook of libvirt may mount it.
func checkNoNamesake(ctx context.Context, record diskRecord, name string) error {
	for path, id := range record.Identities {
		if _, err := statImage(ctx, path); err != nil {
			continue
		}
		if err := presence.Resolve(ctx, id).Err; errors.Is(err, presence.ErrUnmounted) {
			return fmt.Errorf("%w, and another file has that path; mount it, or run hamgr disks %s --keep-older",
				err, shell.Arg(name))
		}
	}
	return nil
}

// checkCorrectable returns an error if only the user can tell which images the guest should start from.
func checkCorrectable(record diskRecord, report apiv1.GuestDisks) error {
	name := shell.Arg(report.Domain)
	for _, d := range report.Disks {
		switch {
		case d.Defined == "":
		case d.Gone || d.Error != "":
			return fmt.Errorf("%s, which is not available (%s); make it available, or run hamgr disks %s --keep-older",
				report.Problem(), cmp.Or(d.Error, "it no longer exists"), name)
		case record.mayHaveMissed(d.Defined):
			return fmt.Errorf("an earlier hamgr did not record whether %s last ran from %s or from %s; run hamgr disks %s "+
				"with --use-newest for the first, or with --keep-older for the second", report.Domain, d.Newest, d.Defined, name)
		}
	}
	return nil
}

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
		if err := record.attach(disk, newest); err != nil {
			return err
		}
	}

	if err := checkAttachedOnce(t, report); err != nil {
		return err
	}
	return h.Redefine(ctx, report.Domain, text, t.String())
}

// attach changes a <disk> element to use one of the record's images.
func (r diskRecord) attach(disk *etree.Element, image Image) error {
	SetSource(disk, image, Image{})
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
