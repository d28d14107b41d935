package image

import (
	"context"
	"slices"
	"time"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Eject empties the drive of a <disk> element.
func Eject(disk *etree.Element) {
	disk.CreateAttr("type", "file")
	for _, child := range []string{"source", "backingStore", "auth", "encryption"} {
		guestxml.Put(disk, child, nil)
	}
}

// mediaTimeout limits the search for a guest's media, which delays its boot.
const mediaTimeout = 10 * time.Second

// EjectAbsent empties the removable drives whose image this host lacks, because libvirt would refuse to start the
// guest. This is common: the installation CD is still in the drive, but its image has been deleted. A medium that
// cannot be examined stays in its drive, and libvirt reports the cause if it cannot use it either.
func EjectAbsent(ctx context.Context, h *virt.Host, t guestxml.Tree) (ejected bool) {
	ctx, cancel := context.WithTimeout(ctx, mediaTimeout)
	defer cancel()
	for _, disk := range t.Devices("disk") {
		if !IsRemovable(disk) {
			continue
		}
		if name, _ := Absent(ctx, h, disk); name != "" {
			Eject(disk)
			ejected = true
		}
	}
	return ejected
}

// removableDevices are the types of drive that may be empty.
var removableDevices = []string{"cdrom", "floppy"}

// IsRemovable reports whether a <disk> element is a CD-ROM or floppy drive.
func IsRemovable(disk *etree.Element) bool {
	return slices.Contains(removableDevices, disk.SelectAttrValue("device", "disk"))
}

// IsMedium reports whether the image at path is in one of the domain's CD-ROM or floppy drives.
func IsMedium(d *libvirtxml.Domain, path string) bool {
	return slices.ContainsFunc(guestxml.Devices(d).Disks, func(disk libvirtxml.DomainDisk) bool {
		isPath := func(s *libvirtxml.DomainDiskSource) bool { return SourceName(s) == path }
		return slices.Contains(removableDevices, disk.Device) && slices.ContainsFunc(guestxml.Chain(&disk), isPath)
	})
}
