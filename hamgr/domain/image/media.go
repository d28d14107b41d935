package image

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Absent returns the name of the first image in the backing chain of a <disk> element that this host lacks, or "".
func Absent(ctx context.Context, h *virt.Host, disk *etree.Element) (string, error) {
	for _, source := range disk.FindElements(".//source") {
		name := nameOf(source)
		absent, err := isAbsent(ctx, h, name)
		if err != nil {
			return "", err
		}
		if absent {
			return name, nil
		}
	}
	return "", nil
}

// isAbsent reports whether this host is known to lack an image, which is given as a path or as POOL/VOLUME.
func isAbsent(ctx context.Context, h *virt.Host, name string) (bool, error) {
	at, err := volume.Locate(ctx, h, name)
	if err != nil {
		return false, err
	}
	if at.Path == "" || at.Missing != nil {
		return at.Missing != nil, nil
	}

	_, err = statImage(ctx, at.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return false, err
}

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
