package definition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A host may have an older copy of a guest, with saved memory and UEFI variables of its own. Those are replaced when
// the guest takes over here. They may be the user's only copy, so hamgr first keeps them under a name with a timestamp.
// That is unnecessary if the definition is recorded (see IsRecorded): the files are then from an earlier run of the
// protected guest itself.

// managedSaveDir is where libvirt stores the memory of domains for virsh managedsave.
const managedSaveDir = "/var/lib/libvirt/qemu/save"

// PreserveSavedMemory keeps a domain's saved memory before libvirt removes it. virsh restore accepts the kept file.
func PreserveSavedMemory(h *virt.Host, d *libvirt.Domain) error {
	if saved, err := d.HasManagedSaveImage(0); err != nil || !saved {
		return err
	}
	name, err := d.GetName()
	if err != nil {
		return err
	}
	uuid, err := d.GetUUIDString()
	if err != nil {
		return err
	}
	return preserveFile(h, uuid, filepath.Join(managedSaveDir, name+".save"), os.Link)
}

// discardSavedMemory makes sure that the domain's next start does not resume from saved memory.
func discardSavedMemory(h *virt.Host, d *libvirt.Domain) error {
	if saved, err := d.HasManagedSaveImage(0); err != nil || !saved {
		return err
	}
	if err := PreserveSavedMemory(h, d); err != nil {
		return err
	}
	return d.ManagedSaveRemove(0)
}

// CheckNoSavedMemory returns an error if a guest's next start would resume it from memory that only this host has.
func CheckNoSavedMemory(ctx context.Context, h *virt.Host, name string) error {
	return h.WithDomain(ctx, name, "look for the saved memory of", func(d *libvirt.Domain) error {
		if saved, err := d.HasManagedSaveImage(0); err != nil || !saved {
			return err
		}
		return errors.New("its saved memory would be lost; start it, or run virsh managedsave-remove")
	})
}

// Arrived completes the definition of a guest that has been moved here while it is off. created is as in RecordDomain.
func Arrived(ctx context.Context, h *virt.Host, name string, created bool) error {
	return h.WithDomain(ctx, name, "record the definition of", func(d *libvirt.Domain) error {
		_ = RecordDomain(h, d, created) // Without the record, an unused definition is left behind one day.
		return errors.Join(discardSavedMemory(h, d), image.ForgetNewest(h, name), virt.FlushDefinitions())
	})
}

// PreserveNVRAM keeps a copy of a domain's UEFI variables before a replica overwrites them.
func PreserveNVRAM(h *virt.Host, d *libvirtxml.Domain) error {
	path := guestxml.VariablesFile(d)
	if path == "" || path == loadRecord(h, d.UUID).NVRAM { // That file was created for an earlier standby.
		return nil
	}
	return preserveFile(h, d.UUID, path, func(from, to string) error {
		data, err := image.ReadStateFile(from)
		if err != nil {
			return err
		}
		return image.WriteStateFile(to, data)
	})
}

// preserveFile calls duplicate to keep a guest's file under a name that ends with its modification time.
func preserveFile(h *virt.Host, uuid, path string, duplicate func(from, to string) error) error {
	if recorded, _ := IsRecorded(h, uuid); recorded {
		return nil
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	kept := path + info.ModTime().Format(".20060102-150405")
	if _, err := os.Lstat(kept); !errors.Is(err, fs.ErrNotExist) {
		return err // If err is nil, this version of the file has been kept already.
	}
	if err := duplicate(path, kept); err != nil {
		return fmt.Errorf("keep a copy of %s: %w", path, err)
	}
	h.Log.Warn("renamed a file of an older copy of the guest, to keep it", "file", path, "kept", kept)
	return nil
}
