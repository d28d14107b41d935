package definition

import (
	"context"
	"fmt"
	"os"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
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
	if err := PreserveNVRAM(h, d); err != nil {
		return fmt.Errorf("set aside the existing UEFI variables: %w", err)
	}
	if err := image.WriteStateFile(path, f.Variables); err != nil {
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
	if err != nil {
		return err
	}
	if d.OS.NVRam.Format == "qcow2" {
		data, err = storage.Qcow2(data)
		if err != nil {
			return fmt.Errorf("convert %s to qcow2: %w", replica, err)
		}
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
