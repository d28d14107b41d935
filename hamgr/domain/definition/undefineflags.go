package definition

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// undefineFlags decides whether libvirt removes the UEFI variables and the TPM state together with a definition. A file
// is kept if it is on shared storage, where the running guest uses it, if another guest uses it, or if the user chose
// its location.
func undefineFlags(ctx context.Context, h *virt.Host, c *libvirt.Connect,
	xml string,
) (flags libvirt.DomainUndefineFlagsValues, err error) {
	d, err := guestxml.Parse(xml)
	if err != nil {
		return 0, err
	}
	if d.OS != nil && d.OS.NVRam != nil {
		keep, err := nvramIsShared(ctx, h, c, d)
		if err != nil {
			return 0, err
		}
		flags = libvirt.DOMAIN_UNDEFINE_NVRAM
		if keep || d.OS.NVRam.Source != nil {
			flags = libvirt.DOMAIN_UNDEFINE_KEEP_NVRAM
		}
	}
	if tpms := guestxml.Devices(d).TPMs; len(tpms) > 0 {
		shared, err := existsOnSharedStorage(ctx, h, guestxml.TPMDir)
		if err != nil {
			return 0, err
		}
		if shared || slices.ContainsFunc(tpms, hasCustomPath) || hasForeignFiles(guestxml.TPMFile(guestxml.TPMDir, d)) {
			flags |= libvirt.DOMAIN_UNDEFINE_KEEP_TPM
		}
	}
	return flags, nil
}

// nvramIsShared reports whether another host or another guest may use a domain's UEFI variables.
func nvramIsShared(ctx context.Context, h *virt.Host, c *libvirt.Connect, d *libvirtxml.Domain) (bool, error) {
	if shared, err := existsOnSharedStorage(ctx, h, nvramPath(d)); err != nil || shared {
		return shared, err
	}
	return nvramUsedByOthers(c, guestxml.VariablesFile(d), d.UUID)
}

// nvramPath returns the text of a domain's <nvram> element, or "" if it has none.
func nvramPath(d *libvirtxml.Domain) string {
	if d.OS == nil || d.OS.NVRam == nil {
		return ""
	}
	return strings.TrimSpace(d.OS.NVRam.NVRam)
}

func existsOnSharedStorage(ctx context.Context, h *virt.Host, path string) (bool, error) {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	storage, err := image.SharedOn(ctx, h, path)
	return storage != "", err
}

// nvramUsedByOthers reports whether a domain with another UUID uses the file for its UEFI variables. libvirt names the
// file after the guest, and a new guest may reuse that name. A manually cloned guest may also share the original's
// file.
func nvramUsedByOthers(c *libvirt.Connect, path, uuid string) (used bool, err error) {
	err = virt.ForEachDomain(c, 0, func(other *libvirt.Domain) error {
		if used {
			return nil
		}
		d, err := virt.ParseDomain(other, 0)
		if err != nil {
			return err
		}
		used = d.UUID != uuid && guestxml.VariablesFile(d) == path
		return nil
	})
	return used, err
}

func hasCustomPath(t libvirtxml.DomainTPM) bool {
	return t.Backend != nil && t.Backend.Emulator != nil && t.Backend.Emulator.Source != nil
}

// hasForeignFiles reports whether the directory of a TPM's state file contains a file that swtpm did not create.
// libvirt would remove the whole directory.
func hasForeignFiles(stateFile string) bool {
	if stateFile == "" {
		return false
	}
	entries, _ := os.ReadDir(filepath.Dir(stateFile)) // A TPM that never ran has no directory.
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return !slices.Contains([]string{".lock", ".permall", ".volatilestate", ".savestate"}, filepath.Ext(e.Name()))
	})
}
