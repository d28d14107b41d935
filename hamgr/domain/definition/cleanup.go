package definition

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// RecordNVRAM must be called before a standby is started. If libvirt is about to create the file for the UEFI
// variables, it records the path, so that CleanUp can remove the file.
func RecordNVRAM(h *virt.Host, d *libvirtxml.Domain) error {
	path := nvramPath(d)
	if !filepath.IsAbs(path) {
		return nil
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		return err // An existing file is the guest's own, from when it ran here.
	}
	r := loadRecord(h, d.UUID)
	r.NVRAM = path
	return saveRecord(h, d.UUID, r)
}

// CleanUp removes a guest's record, and the UEFI variables that libvirt created for its standby. It does nothing while
// libvirt on this host still has a domain with that UUID.
func CleanUp(ctx context.Context, h *virt.Host, uuid string) error {
	nvram := loadRecord(h, uuid).NVRAM
	var exists, nvramInUse bool
	err := h.WithConnection(ctx, "look for "+uuid, func(c *libvirt.Connect) error {
		d, err := c.LookupDomainByUUIDString(uuid)
		if virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
			nvramInUse, err = nvramUsedByOthers(c, nvram, uuid)
			return err
		}
		if err != nil {
			return err
		}
		exists = true
		return d.Free()
	})
	if err != nil || exists {
		return err
	}
	if nvram != "" && !nvramInUse {
		if err := os.Remove(nvram); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return Forget(h, uuid)
}
