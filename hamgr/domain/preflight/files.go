package preflight

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/shell"
)

// The files that a guest only reads are not replicated: its firmware, its kernel, its read-only disks. Each host must
// have its own identical copy of them, under the same name.

// File describes a file that a guest reads.
type File = apiv1.File

// checksumTimeout limits the wait for the checksums of all files of one guest. The reading continues in the background,
// so a later check finds the result in the cache.
const checksumTimeout = 2 * time.Second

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
		described, err := virt.Bounded(ctx, "read "+path, func() (File, error) {
			return checksums.describe(f, path, true)
		})
		if err == nil {
			files[n] = described
		}
	}
	return files, nil
}

// MissingFiles returns the result of CheckOwnFiles as texts.
func MissingFiles(ctx context.Context, i virt.Info) []string { return CheckOwnFiles(ctx, i).Texts() }

// CheckOwnFiles returns a warning for each file that a guest on this host uses but that has been deleted. The guest could
// not be started again.
func CheckOwnFiles(ctx context.Context, i virt.Info) finding.List {
	warnings, _ := virt.Bounded(ctx, "look for the files of "+i.Name, func() (warnings finding.List, _ error) {
		for _, f := range requiredFiles(i.Domain, false) {
			if filepath.IsAbs(f.Path) && !f.Optional && !f.Template && isMissing(f.Path) {
				warnings = append(warnings,
					finding.Warn(finding.FileMissing, "%s, which the guest uses, no longer exists", f.Path).
						Advise("%s", detachAdvice(i.Domain, f.Path)))
			}
		}
		return warnings, nil
	})
	return warnings
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return path != "" && errors.Is(err, fs.ErrNotExist)
}

// checkFiles checks that this host has the files that a guest reads, with the same contents as on the guest's host.
func checkFiles(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, n Needs) (found finding.List, err error) {
	readCtx, cancel := context.WithTimeout(ctx, checksumTimeout)
	defer cancel()
	willBoot := n.QEMUVersion == ""
	// A guest that runs nowhere brings no replicas, so its writable disks must be here too.
	runsNowhere := willBoot && len(n.Disks) == 0 && n.Host == ""

	files := slices.Clone(n.Files) // This is empty if the guest's host has an older hamgr.
	for _, f := range requiredFiles(d, runsNowhere) {
		if !slices.ContainsFunc(files, func(listed File) bool { return listed.Path == f.Path }) {
			files = append(files, f)
		}
	}

	for _, f := range files {
		at, err := volume.Locate(ctx, h, f.Path)
		if err != nil {
			return found, err
		}
		path, missing := at.Path, at.Missing
		if missing == nil && isMissing(path) {
			missing = finding.List{missingFile(d, n, f, path)}
		}
		if len(missing) > 0 {
			ejectable := willBoot && image.IsMedium(d, f.Path) // See image.EjectAbsent.
			if !f.Optional && !ejectable {
				found = append(found, missing...)
			}
			continue
		}
		same, err := virt.Bounded(readCtx, "read "+path, func() (bool, error) {
			return checksums.same(allowFirmwareUpdate(d, f), path)
		})
		if err == nil && !same {
			found = append(found, finding.Block(finding.FileDiffers,
				"its %s differs from the file that the guest uses", path).
				Advise("copy it from %s", copySource(n, f, path)))
		}
	}
	return found, nil
}

// missingFile returns the finding for a file that does not exist on this host.
func missingFile(d *libvirtxml.Domain, n Needs, f File, path string) finding.Finding {
	if n.Host != "" && !wasExamined(f) {
		return finding.Block(finding.FileMissing, "%s is missing, and is gone or unreadable on %s too", path, n.Host).
			Advise("%s", detachAdvice(d, f.Path))
	}
	return finding.Block(finding.FileMissing, "%s is missing, but the guest uses it", path).
		Advise("copy it from %s", copySource(n, f, path))
}

// detachAdvice tells the user how to make a running guest independent of a file that no longer exists.
func detachAdvice(d *libvirtxml.Domain, path string) string {
	for _, disk := range guestxml.Devices(d).Disks {
		if disk.Source == nil || disk.Target == nil || image.SourceName(disk.Source) != path {
			continue
		}
		if disk.Device == "cdrom" || disk.Device == "floppy" {
			return fmt.Sprintf("eject it: virsh change-media %s %s --eject", shell.Arg(d.Name), disk.Target.Dev)
		}
		return fmt.Sprintf("detach that disk: virsh detach-disk %s %s", shell.Arg(d.Name), disk.Target.Dev)
	}
	return "restore the file, or remove it from the guest's definition (virsh edit) and restart the guest"
}

// copySource names the host to copy a file from, with the command if possible.
func copySource(n Needs, f File, localPath string) string {
	if n.Host == "" || !filepath.IsAbs(f.Path) {
		return "the guest's host"
	}
	return fmt.Sprintf("%s (scp -p %s:%s %s)", n.Host, n.Host, f.Path, localPath)
}
