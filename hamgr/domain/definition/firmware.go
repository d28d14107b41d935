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
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// These functions write a guest's UEFI variables and TPM state to the paths where libvirt expects them. The guest must
// be off. It must also be defined already, or CleanUp could mistake the files for leftovers. The variables are given to
// QEMU's user; libvirt itself gives the TPM state to swtpm's user.

// InstallFirmware writes the UEFI variables and the TPM state that f contains.
func InstallFirmware(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, f wire.Firmware) error {
	if path := guestxml.TPMFile(guestxml.TPMDir, d); path != "" && f.TPM != nil {
		if err := image.WriteTPMState(path, f.TPM); err != nil {
			return fmt.Errorf("write the TPM state: %w", err)
		}
	}
	path := guestxml.VariablesFile(d)
	if path == "" || f.Variables == nil {
		return nil
	}
	err := PreserveNVRAM(h, d)
	if err == nil {
		err = image.WriteStateFile(path, f.Variables)
	}
	if err != nil {
		return fmt.Errorf("write the UEFI variables: %w", err)
	}
	return h.ChownToQEMU(ctx, d, []string{path})
}

// InstallFirmwareFiles writes the UEFI variables and the TPM state from their replicas. replicas has the paths of those
// under the keys image.NVRAMTarget and image.TPMTarget.
func InstallFirmwareFiles(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, replicas map[string]string) error {
	if err := PreserveNVRAM(h, d); err != nil {
		return fmt.Errorf("set aside the existing firmware variables: %w", err)
	}
	if err := installNVRAM(d, replicas[image.NVRAMTarget]); err != nil {
		return fmt.Errorf("install the firmware variables: %w", err)
	}
	if err := installTPM(guestxml.TPMFile(guestxml.TPMDir, d), replicas[image.TPMTarget]); err != nil {
		return fmt.Errorf("install the TPM state: %w", err)
	}
	if path := guestxml.VariablesFile(d); path != "" {
		return h.ChownToQEMU(ctx, d, []string{path})
	}
	return nil
}

// installNVRAM copies the replica, which is always raw, and converts it if the guest expects qcow2.
func installNVRAM(d *libvirtxml.Domain, replica string) error {
	path := guestxml.VariablesFile(d)
	if path == "" {
		return nil
	}
	data, err := os.ReadFile(replica)
	if err == nil && d.OS.NVRam.Format == "qcow2" {
		data, err = storage.Qcow2(data)
	}
	if err != nil {
		return err
	}
	return image.WriteStateFile(path, data)
}

// installTPM extracts the TPM state from its replica, which is a disk of a fixed size, and writes it to path.
func installTPM(path, replica string) error {
	if path == "" {
		return nil
	}
	f, err := os.Open(replica)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := wire.ReadFile(f)
	if err != nil {
		return err
	}
	return image.WriteTPMState(path, data)
}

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
	name, nameErr := d.GetName()
	uuid, uuidErr := d.GetUUIDString()
	if err := errors.Join(nameErr, uuidErr); err != nil {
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

// PreserveNVRAM keeps a copy of a domain's UEFI variables before a replica overwrites them.
func PreserveNVRAM(h *virt.Host, d *libvirtxml.Domain) error {
	path := guestxml.VariablesFile(d)
	if path == "" || path == loadRecord(h, d.UUID).NVRAM { // That file was created for an earlier standby.
		return nil
	}
	return preserveFile(h, d.UUID, path, func(from, to string) error {
		data, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		return durable.Replace(to, data)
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
		return err
	}
	h.Log.Warn("renamed a file of an older copy of the guest, to keep it", "file", path, "kept", kept)
	return nil
}
