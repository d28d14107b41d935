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

// This file removes what remains on a host after a guest has left it. A definition may be removed only if it has a
// record: a digest that hamgr stored while the guest ran here and matched the definition. See record.go.

// UndefineFormer removes the definition of a guest that now runs on another host, with its UEFI variables and its TPM
// state, and reports whether the definition is gone. It never removes a disk image. It keeps a definition that does not
// match its record, or for which mustKeep is true.
func UndefineFormer(ctx context.Context, h *virt.Host, name, uuid string) (gone bool, err error) {
	err = h.WithDomain(ctx, name, "remove the former definition of", func(d *libvirt.Domain) error {
		xml, err := removableXML(h, d, uuid)
		if err != nil || xml == "" {
			return err
		}
		c, err := d.DomainGetConnect()
		if err != nil {
			return err
		}
		defer c.Close()
		flags, err := undefineFlags(ctx, h, c, xml)
		if err != nil {
			return err
		}
		if err := d.UndefineFlags(flags); err != nil {
			return err
		}
		if active, err := d.IsActive(); err == nil && active { // Somebody has just started it, so it must stay defined.
			return virt.DefineXML(c, xml)
		}
		gone = true
		return nil
	})
	if gone || errors.Is(err, virt.ErrNoDomain) || virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return true, Forget(h, uuid)
	}
	return false, err
}

// IsRemovable reports whether UndefineFormer would remove a definition, or find it gone. It changes nothing.
func IsRemovable(ctx context.Context, h *virt.Host, name, uuid string) (bool, error) {
	var xml string
	err := h.WithDomain(ctx, name, "read the former definition of", func(d *libvirt.Domain) (err error) {
		xml, err = removableXML(h, d, uuid)
		return err
	})
	if errors.Is(err, virt.ErrNoDomain) || virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return true, nil
	}
	return err == nil && xml != "", err
}

// removableXML returns the definition of a domain if that may be removed, and otherwise "".
func removableXML(h *virt.Host, d *libvirt.Domain, uuid string) (string, error) {
	if actual, err := d.GetUUIDString(); err != nil || actual != uuid {
		return "", err
	}
	if keep, err := mustKeep(d); err != nil || keep {
		return "", err
	}
	xml, digest, err := readWithDigest(d)
	if err != nil || digest != loadRecord(h, uuid).Digest {
		return "", err
	}
	return xml, nil
}

// mustKeep reports whether a domain is active, starts with the host, or has saved memory, snapshots or libvirt
// checkpoints. It also returns true with an error.
func mustKeep(d *libvirt.Domain) (bool, error) {
	hasSavedMemory := func() (bool, error) { return d.HasManagedSaveImage(0) }
	for _, check := range []func() (bool, error){d.IsActive, d.GetAutostart, hasSavedMemory} {
		if yes, err := check(); err != nil || yes {
			return true, err
		}
	}
	if snapshots, err := d.SnapshotNum(0); err != nil || snapshots > 0 {
		return true, err
	}
	checkpoints, err := d.ListAllCheckpoints(0)
	for i := range checkpoints {
		checkpoints[i].Free()
	}
	return err != nil || len(checkpoints) > 0, err
}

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
