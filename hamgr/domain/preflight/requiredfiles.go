package preflight

import (
	"context"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// File describes a file that a guest reads.
type File = apiv1.File

// requiredFiles returns the names of the files that a host must have to run the guest. The writable disks are included
// only if withWritable is set.
func requiredFiles(d *libvirtxml.Domain, withWritable bool) (files []File) {
	add := func(f File) {
		f.Path = strings.TrimSpace(f.Path)
		if f.Path != "" {
			files = append(files, f)
		}
	}

	if boot := d.OS; boot != nil {
		for _, path := range []string{boot.Kernel, boot.Initrd, boot.DTB, boot.Shim} {
			add(File{Path: path})
		}
		if boot.Loader != nil {
			add(File{Path: boot.Loader.Path})
		}
		if boot.NVRam != nil { // libvirt creates the guest's UEFI variables from the template.
			add(File{Path: boot.NVRam.Template, Template: true})
		}
		if boot.ACPI != nil {
			for _, table := range boot.ACPI.Tables {
				add(File{Path: table.Path})
			}
		}
	}

	for _, path := range guestxml.FirmwareConfigFiles(d) {
		add(File{Path: path})
	}
	devices := guestxml.Devices(d)
	for _, nic := range devices.Interfaces {
		if nic.ROM != nil && nic.ROM.File != nil {
			add(File{Path: *nic.ROM.File})
		}
	}

	writable := guestxml.WritableDisks(d)
	for i := range devices.Disks {
		disk := &devices.Disks[i]
		if disk.Source == nil || !withWritable && slices.Contains(writable, disk) {
			continue
		}
		optional := disk.Source.StartupPolicy == "optional"
		for _, source := range guestxml.Chain(disk) {
			add(File{Path: image.SourceName(source), Optional: optional})
		}
	}
	return files
}

// describeFiles describes the read-only files of a guest that runs on this host. A file that cannot be read in time is
// described only by its name.
func describeFiles(ctx context.Context, h *virt.Host, i virt.Info) ([]File, error) {
	ctx, cancel := context.WithTimeout(ctx, checksumTimeout)
	defer cancel()
	files := requiredFiles(i.Domain, false)
	for n, f := range files {
		at, err := volume.Locate(ctx, h, f.Path)
		if err != nil {
			return nil, err
		}
		path := at.Path
		if path == "" {
			continue
		}
		described, err := storageid.Once(ctx, storageid.WorkPatience, "read "+path, func() (File, error) {
			return checksums.describe(f, path, true)
		})
		if err == nil {
			files[n] = described
		}
	}
	return files, nil
}
