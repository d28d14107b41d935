package preflight

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/qemuversion"
)

// InstalledQEMU returns the version of libvirt's default QEMU, such as 11.1.3. Running guests may have an older one.
func InstalledQEMU(ctx context.Context, h *virt.Host) (string, error) {
	return virt.Query(ctx, h, "get the QEMU version", func(c *libvirt.Connect) (string, error) {
		number, err := c.GetVersion()
		if err != nil {
			return "", fmt.Errorf("get the QEMU version from libvirt: %w", err)
		}
		return qemuversion.Format(number), nil
	})
}

// NewerQEMU returns the version of this host's QEMU if it is newer than the guest's, and "" otherwise. It also returns
// "" for a guest with its own emulator, whose version is not known until its standby runs.
func NewerQEMU(ctx context.Context, h *virt.Host, n Needs) (string, error) {
	installed, err := InstalledQEMU(ctx, h)
	if err != nil || !qemuversion.Newer(installed, n.QEMUVersion) {
		return "", err
	}
	d, err := guestxml.Parse(n.XML)
	if err != nil {
		return "", err
	}
	standard, err := h.Emulator(ctx, d.Type == "kvm")
	if own := guestxml.Devices(d).Emulator; err != nil || own != "" && own != standard {
		return "", err
	}
	return installed, nil
}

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
