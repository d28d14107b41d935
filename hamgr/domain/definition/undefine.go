package definition

import (
	"context"
	"errors"

	"libvirt.org/go/libvirt"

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
