package image

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// SourceName is by what all hosts know an image: its path, or POOL/VOLUME; "": it is neither.
func SourceName(s *libvirtxml.DomainDiskSource) string {
	switch {
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	case s.Volume != nil:
		return s.Volume.Pool + "/" + s.Volume.Volume
	}
	return ""
}

// PathOf is the path of an image; "": it has none.
func PathOf(disk *libvirtxml.DomainDisk) string {
	switch s := disk.Source; {
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	}
	return ""
}

// SetSource has a disk in a file, which may lie over another image.
func SetSource(disk *etree.Element, i, under Image) {
	disk.CreateAttr("type", "file")
	source := etree.NewElement("source")
	source.CreateAttr("file", i.Path)
	guestxml.Put(disk, "source", source)
	guestxml.Put(disk, "backingStore", backingStore(under))
	driver := disk.SelectElement("driver")
	if driver == nil {
		driver = disk.CreateElement("driver")
	}
	for _, a := range [][2]string{{"name", "qemu"}, {"type", i.Format}, {"cache", cacheLike(driver.SelectAttrValue("cache", ""))}, {"discard", "unmap"}} {
		driver.CreateAttr(a[0], a[1])
	}
	// These were for an image of another kind.
	for _, name := range []string{"copy_on_read", "discard_no_unref"} {
		driver.RemoveAttr(name)
	}
	guestxml.Put(driver, "metadata_cache", nil)
	for _, name := range []string{"mirror", "auth"} {
		guestxml.Put(disk, name, nil)
	}
}

// backingStore names the image under an overlay. libvirt would find it by itself, but not where AppArmor lets QEMU read only what the
// definition names: the program that writes those rules may not read all images. An image that may lie over others is left to libvirt.
// One that is no file is a device.
func backingStore(i Image) *etree.Element {
	if i.Format != "raw" || !filepath.IsAbs(i.Path) {
		return nil
	}
	kind, attribute := "file", "file"
	if i.Inode == 0 {
		kind, attribute = "block", "dev"
	}
	e := etree.NewElement("backingStore")
	e.CreateAttr("type", kind)
	e.CreateElement("format").CreateAttr("type", i.Format)
	e.CreateElement("source").CreateAttr(attribute, i.Path)
	e.CreateElement("backingStore")
	return e
}

// cacheLike is the cache of a replica's disk. None is in the host's memory: libvirt and QEMU would have to
// write it out before the guest can run. A guest that was told that its disk has no cache does not flush it.
func cacheLike(users string) string {
	if users == "writethrough" || users == "directsync" {
		return "directsync"
	}
	return "none"
}

// FilesByTarget are the files of the disks that a guest writes to, by target.
func FilesByTarget(d *libvirtxml.Domain) map[string]string {
	out := map[string]string{}
	for _, disk := range guestxml.WritableDisks(d) {
		out[disk.Target.Dev] = ""
		if f := disk.Source.File; f != nil {
			out[disk.Target.Dev] = f.File
		}
	}
	return out
}

// imagesIn are those that domains name.
func imagesIn(domains ...*libvirtxml.Domain) (paths []string) {
	for _, d := range domains {
		for _, disk := range guestxml.Devices(d).Disks {
			if disk.Source != nil {
				paths = append(paths, PathOf(&disk))
			}
			for b := disk.BackingStore; b != nil; b = b.BackingStore {
				if b.Source != nil && b.Source.File != nil {
					paths = append(paths, b.Source.File.File)
				}
			}
		}
	}
	return paths
}

// A guest often still has the CD in its drive from which it was installed, and somebody has deleted that since. It is started without it.

// IsRemovable says that a drive may be empty.
func IsRemovable(disk *etree.Element) bool {
	return slices.Contains([]string{"cdrom", "floppy"}, disk.SelectAttrValue("device", "disk"))
}

// IsMedium says that a file is in a drive that may be empty.
func IsMedium(d *libvirtxml.Domain, path string) bool {
	return slices.ContainsFunc(guestxml.Devices(d).Disks, func(disk libvirtxml.DomainDisk) bool {
		return (disk.Device == "cdrom" || disk.Device == "floppy") && disk.Source != nil && SourceName(disk.Source) == path
	})
}

// EjectMissing takes the media out of their drives that this host does not have: nobody may need them any more, and libvirt would not start the guest.
func EjectMissing(t guestxml.Tree) (ejected bool) {
	for _, disk := range t.Devices("disk") {
		source := disk.SelectElement("source").NotNil()
		path := source.SelectAttrValue("file", "")
		if !IsRemovable(disk) || path == "" {
			continue
		}
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			guestxml.Put(disk, "source", nil)
			ejected = true
		}
	}
	return ejected
}

// writableImages are the files and devices that a guest writes to, by target.
func writableImages(d *libvirtxml.Domain) map[string]Image {
	out := map[string]Image{}
	for _, disk := range guestxml.WritableDisks(d) {
		if path := SourceName(disk.Source); path != "" {
			out[disk.Target.Dev] = Image{Path: path}
			if disk.Driver != nil {
				out[disk.Target.Dev] = Image{Path: path, Format: disk.Driver.Type}
			}
		}
	}
	return out
}
