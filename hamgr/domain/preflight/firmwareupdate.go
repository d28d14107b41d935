package preflight

import (
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// allowFirmwareUpdate removes from the description of a file whatever a package update may safely change.
//
// QEMU reads a read-only UEFI image and the option ROMs into RAM blocks when it starts. Checkpoints contain those
// blocks, so a restored guest keeps its old firmware, and only the sizes of the blocks must match. A flash image has
// exactly the size of its file. An option ROM is rounded up to a power of two, so its size is left to the standby's
// comparison of RAM blocks. A guest that is booted gets the new firmware, as it would on its own host.
//
// Files outside the package directories must still be identical, because no update explains a difference there.
func allowFirmwareUpdate(d *libvirtxml.Domain, f File) File {
	path := filepath.Clean(f.Path)
	if !strings.HasPrefix(path, "/usr/share/") && !strings.HasPrefix(path, "/usr/lib/") {
		return f
	}
	isROM := func(n libvirtxml.DomainInterface) bool {
		return n.ROM != nil && n.ROM.File != nil && *n.ROM.File == f.Path
	}
	if slices.ContainsFunc(guestxml.Devices(d).Interfaces, isROM) {
		return File{Path: f.Path}
	}
	if readOnlyLoader(d) == f.Path {
		f.Sum = ""
	}
	return f
}

// readOnlyLoader returns the path of the guest's firmware image, unless the guest can write to it. QEMU writes a
// restored flash back to a writable file.
func readOnlyLoader(d *libvirtxml.Domain) string {
	if d.OS == nil || d.OS.Loader == nil || d.OS.Loader.Type == "pflash" && d.OS.Loader.Readonly != "yes" {
		return ""
	}
	return strings.TrimSpace(d.OS.Loader.Path)
}
