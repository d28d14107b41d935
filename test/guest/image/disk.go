package image

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirtxml"
)

// Disk is one that the guest writes to all the time, and checks.
type Disk struct {
	File    string // as the host sees it; empty: in libvirt's usual directory, by the guest's name and the disk's
	Format  string // raw (also when empty) or qcow2
	Bus     string // virtio (also when empty), scsi or sata
	SizeMiB int    // 0: 256
	Idle    bool   // the guest neither writes nor checks it

	// ExactRefcounts makes a qcow2 image as qemu-img does by default. Otherwise it has lazy refcounts, like those of
	// virt-install. It never has their preallocated metadata, with which the guest would rarely allocate a cluster.
	ExactRefcounts bool

	Source *libvirtxml.DomainDiskSource // an existing image, such as a network disk, in place of File
}

// complete returns the guest's disks with all that was left out, and what the guest calls each.
func (g Guest) complete() (disks []Disk, names []string) {
	next := map[string]byte{"vd": 'a', "sd": 'a'}
	for _, d := range g.Disks {
		d.Format, d.Bus, d.SizeMiB = cmp.Or(d.Format, "raw"), cmp.Or(d.Bus, "virtio"), cmp.Or(d.SizeMiB, 256)
		kind := "sd"
		if d.Bus == "virtio" {
			kind = "vd"
		}
		name := kind + string(next[kind])
		next[kind]++
		d.File = cmp.Or(d.File, filepath.Join("/var/lib/libvirt/images", g.Name+"-"+name+"."+d.Format))
		disks, names = append(disks, d), append(names, name)
	}
	return disks, names
}

func (d Disk) check() error {
	switch {
	case d.Format != "raw" && d.Format != "qcow2":
		return fmt.Errorf("format %q: want raw or qcow2", d.Format)
	case d.Bus != "virtio" && d.Bus != "scsi" && d.Bus != "sata":
		return fmt.Errorf("bus %q: want virtio, scsi or sata", d.Bus)
	}
	return nil
}

// device has discard on, so that zeroes are written as such.
func (d Disk) device(name string) libvirtxml.DomainDisk {
	return libvirtxml.DomainDisk{
		Device: "disk",
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: d.Format, Discard: "unmap"},
		Source: cmp.Or(d.Source, &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: d.File}}),
		Target: &libvirtxml.DomainDiskTarget{Dev: name, Bus: d.Bus},
	}
}

// MakeDisks makes an empty image of each of the guest's disks in dir, and returns their names there, and
// where the host wants them.
func (g Guest) MakeDisks(dir string) (made, wanted []string, err error) {
	disks, _ := g.complete()
	for _, d := range disks {
		if d.Source != nil {
			continue
		}
		file := filepath.Join(dir, filepath.Base(d.File))
		size := int64(d.SizeMiB) << 20
		var head []byte
		if d.Format == "qcow2" {
			head = emptyQcow2(uint64(size), !d.ExactRefcounts)
			size = int64(len(head))
		}
		if err := errors.Join(os.WriteFile(file, head, 0o644), os.Truncate(file, size)); err != nil {
			return nil, nil, fmt.Errorf("image of disk %s: %w", d.File, err)
		}
		made, wanted = append(made, filepath.Base(file)), append(wanted, d.File)
	}
	return made, wanted, nil
}

// emptyQcow2 is an image without data, as QEMU's docs/interop/qcow2.rst describes it: hosts with QEMU need
// not have qemu-img. Its clusters are the header, the table of reference counts, the counts of the first
// clusters, and the first table of the mapping, which has no entry yet.
func emptyQcow2(size uint64, lazyRefcounts bool) []byte {
	const (
		clusterBits = 16
		cluster     = 1 << clusterBits
		clusters    = 4
		mapped      = cluster * (cluster / 8) // by an entry of the first table
	)
	image := make([]byte, clusters*cluster)
	be := binary.BigEndian
	copy(image, "QFI\xfb")
	be.PutUint32(image[4:], 3) // version
	be.PutUint32(image[20:], clusterBits)
	be.PutUint64(image[24:], size)
	be.PutUint32(image[36:], uint32((size+mapped-1)/mapped)) // entries of the first table
	be.PutUint64(image[40:], 3*cluster)                      // where it is
	be.PutUint64(image[48:], cluster)                        // where the table of reference counts is
	be.PutUint32(image[56:], 1)                              // its clusters
	be.PutUint32(image[96:], 4)                              // a count has 1<<4 bits
	be.PutUint32(image[100:], 104)                           // length of the header
	if lazyRefcounts {
		be.PutUint64(image[80:], 1) // the compatible features
	}
	be.PutUint64(image[cluster:], 2*cluster)
	for i := range clusters {
		be.PutUint16(image[2*cluster+2*i:], 1)
	}
	return image
}
