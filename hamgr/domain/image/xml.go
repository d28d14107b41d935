package image

import (
	"path/filepath"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// PathOf returns the path of a disk's file or block device, or "" for any other kind of source.
func PathOf(disk *libvirtxml.DomainDisk) string {
	if disk.Source.Volume != nil {
		return ""
	}
	return SourceName(disk.Source)
}

// SourceName returns the name under which all hosts know an image: its path, or POOL/VOLUME for a volume in a storage
// pool. It returns "" for any other kind of source.
func SourceName(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	case s.Volume != nil && s.Volume.Pool != "":
		return s.Volume.Pool + "/" + s.Volume.Volume
	}
	return ""
}

// FilesByTarget returns the paths of a domain's writable disks. The path is empty for a disk that is not a file.
func FilesByTarget(d *libvirtxml.Domain) map[string]string {
	files := map[string]string{}
	for _, disk := range guestxml.WritableDisks(d) {
		files[disk.Target.Dev] = ""
		if f := disk.Source.File; f != nil {
			files[disk.Target.Dev] = f.File
		}
	}
	return files
}

// writableImages returns the images that a domain writes to, by target. Their paths are results of SourceID.
func writableImages(d *libvirtxml.Domain) map[string]Image {
	images := map[string]Image{}
	for _, disk := range guestxml.WritableDisks(d) {
		image := Image{Path: SourceID(disk.Source)}
		if disk.Driver != nil {
			image.Format = disk.Driver.Type
		}
		if image.Path != "" {
			images[disk.Target.Dev] = image
		}
	}
	return images
}

// referencedPaths returns the paths of all disks of the domains, of the backing files that their XML lists, and of
// the destinations of their running copies.
func referencedPaths(domains ...*libvirtxml.Domain) (paths []string) {
	for _, d := range domains {
		sources := sourcesOf(d)
		for _, disk := range guestxml.Devices(d).Disks {
			if disk.Mirror != nil && disk.Mirror.Source != nil {
				sources = append(sources, disk.Mirror.Source)
			}
		}
		for _, s := range sources {
			if s.Volume == nil {
				paths = append(paths, SourceName(s))
			}
		}
	}
	return paths
}

// SetSource changes a <disk> element to use the given file, without changing what the guest sees. If the file is an
// overlay, backing is its backing image.
func SetSource(disk *etree.Element, file, backing Image) {
	guestxml.Put(disk, "source", etree.NewElement("source"))
	setPath(disk.SelectElement("source"), file.Path, false)
	guestxml.Put(disk, "backingStore", backingStore(backing))
	driver := disk.SelectElement("driver")
	if driver == nil {
		driver = disk.CreateElement("driver")
	}
	driver.CreateAttr("name", "qemu")
	driver.CreateAttr("type", file.Format)
	driver.CreateAttr("cache", directCacheMode(driver.SelectAttrValue("cache", "")))
	driver.CreateAttr("discard", "unmap")
	// These settings applied to the previous image.
	driver.RemoveAttr("copy_on_read")
	driver.RemoveAttr("discard_no_unref")
	guestxml.Put(driver, "metadata_cache", nil)
	guestxml.Put(disk, "mirror", nil)
	guestxml.Put(disk, "auth", nil)
}

// backingStore returns the <backingStore> element for a raw backing image. libvirt could find the image itself, but
// AppArmor lets QEMU read only the files that the XML lists, and the helper that writes those rules may be unable to
// read the overlay. It returns nil for other formats, which may have backing images of their own that libvirt must
// find.
func backingStore(backing Image) *etree.Element {
	if backing.Format != "raw" || !filepath.IsAbs(backing.Path) {
		return nil
	}
	e := etree.NewElement("backingStore")
	e.CreateElement("format").CreateAttr("type", backing.Format)
	setPath(e.CreateElement("source"), backing.Path, backing.Inode == 0) // FillInode sets it only for regular files.
	e.CreateElement("backingStore")                                      // An empty element ends the chain.
	return e
}

// directCacheMode returns the cache mode for a replica, given the mode that the user configured. Replicas bypass the
// page cache, because libvirt and QEMU would have to flush it before the guest could run. A write-through disk must
// stay write-through, because its guest does not send flushes.
func directCacheMode(configured string) string {
	if configured == "writethrough" || configured == "directsync" {
		return "directsync"
	}
	return "none"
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
