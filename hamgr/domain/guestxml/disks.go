package guestxml

import (
	"slices"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"
)

// WritableDisks returns the disks for which IsWritable is true.
func WritableDisks(d *libvirtxml.Domain) (out []*libvirtxml.DomainDisk) {
	all := Devices(d).Disks
	for i := range all {
		if IsWritable(&all[i]) {
			out = append(out, &all[i])
		}
	}
	return out
}

// IsWritable reports whether the guest can write to a disk. An empty drive is not writable.
func IsWritable(disk *libvirtxml.DomainDisk) bool {
	return disk.ReadOnly == nil && disk.Device != "cdrom" && disk.Target != nil && !isEmpty(disk.Source)
}

// isEmpty reports whether a source names no image. An empty drive keeps the type of its last medium.
func isEmpty(s *libvirtxml.DomainDiskSource) bool {
	switch {
	case s == nil:
		return true
	case s.Block != nil:
		return s.Block.Dev == ""
	case s.Volume != nil:
		return s.Volume.Pool == ""
	}
	return s.File != nil && s.File.File == ""
}

// Chain returns the images that the XML lists for a disk, from top to bottom, including external data files.
func Chain(disk *libvirtxml.DomainDisk) (images []*libvirtxml.DomainDiskSource) {
	top := &libvirtxml.DomainDiskBackingStore{Source: disk.Source, BackingStore: disk.BackingStore}
	for layer := top; layer != nil; layer = layer.BackingStore {
		images = append(images, layer.Source, valueOrZero(valueOrZero(layer.Source).DataStore).Source)
	}
	return slices.DeleteFunc(images, isEmpty)
}

// DiskSource returns the path or the name of the storage behind a disk element. It is empty for an empty drive.
func DiskSource(disk *etree.Element) string {
	var parts []string
	for _, name := range []string{"protocol", "pool", "file", "dev", "dir", "volume", "name"} {
		if value := disk.SelectElement("source").NotNil().SelectAttrValue(name, ""); value != "" {
			parts = append(parts, value)
		}
	}
	return strings.Join(parts, ":")
}

// IsWritableElement reports whether a disk element has storage that the guest can write to.
func IsWritableElement(disk *etree.Element) bool {
	readOnly := disk.SelectElement("readonly") != nil || disk.SelectAttrValue("device", "") == "cdrom"
	return !readOnly && DiskSource(disk) != ""
}
