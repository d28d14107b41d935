package domain

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/beevik/etree"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"libvirt.org/go/libvirtxml"
)

// A guest often still has the CD in its drive from which it was installed, and somebody has deleted that since. It is started without it.

// removable says that a drive may be empty.
func removable(disk *etree.Element) bool {
	return slices.Contains([]string{"cdrom", "floppy"}, disk.SelectAttrValue("device", "disk"))
}

// isMedium says that a file is in a drive that may be empty.
func isMedium(d *libvirtxml.Domain, path string) bool {
	return slices.ContainsFunc(guestxml.Devices(d).Disks, func(disk libvirtxml.DomainDisk) bool {
		return (disk.Device == "cdrom" || disk.Device == "floppy") && disk.Source != nil && nameOf(disk.Source) == path
	})
}

// withoutMissing takes the media out of their drives that this host does not have: nobody may need them any more, and libvirt would not start the guest.
func withoutMissing(t guestxml.Tree) (ejected bool) {
	for _, disk := range t.Devices("disk") {
		source := disk.SelectElement("source").NotNil()
		path := source.SelectAttrValue("file", "")
		if !removable(disk) || path == "" {
			continue
		}
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			guestxml.Put(disk, "source", nil)
			ejected = true
		}
	}
	return ejected
}

// ejectMissing is withoutMissing for a guest that is about to be started from its definition here.
func (h *Host) ejectMissing(ctx context.Context, name string) error {
	text, t, err := h.readDefinition(ctx, name)
	if err != nil || !withoutMissing(t) {
		return err
	}
	h.Log.Warn("the image in the guest's CD drive is missing on this host; starting the guest without it", "domain", name)
	return h.redefine(ctx, name, text, t.String())
}
