package preflight

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"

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
