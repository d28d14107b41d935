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

// InstallFirmwareFiles puts what the replica of a guest has beside its disks where libvirt looks for it. The guest is defined here: else its files could be
// taken for what is left of one that is gone.
func InstallFirmwareFiles(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, from map[string]string) error {
	if err := PreserveNVRAM(h, d); err != nil {
		return fmt.Errorf("set aside the existing firmware variables: %w", err)
	}
	if err := putVariables(d, from[image.NVRAMTarget]); err != nil {
		return fmt.Errorf("install the firmware variables: %w", err)
	}
	if err := putTPM(guestxml.TPMFile(guestxml.TPMDir, d), from[image.TPMTarget]); err != nil {
		return fmt.Errorf("install the TPM state: %w", err)
	}
	if file := guestxml.VariablesFile(d); file != "" {
		return h.ChownToQEMU(ctx, d, []string{file}) // libvirt itself gives the TPM's state to swtpm's user
	}
	return nil
}

// putVariables replaces those that are here of former times.
func putVariables(d *libvirtxml.Domain, from string) error {
	file := guestxml.VariablesFile(d)
	if file == "" {
		return nil
	}
	data, err := os.ReadFile(from)
	if err == nil && d.OS.NVRam.Format == "qcow2" {
		data, err = storage.Qcow2(data)
	}
	if err != nil {
		return err
	}
	return image.WriteStateFile(file, data)
}

func putTPM(file, from string) error {
	if file == "" {
		return nil
	}
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := wire.ReadFile(f)
	if err != nil {
		return err
	}
	return image.WriteTPMState(file, data)
}

// InstallFirmware puts these files where libvirt looks for them. The guest is defined here, and is off.
func InstallFirmware(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, f wire.Firmware) error {
	if file := guestxml.TPMFile(guestxml.TPMDir, d); file != "" && f.TPM != nil {
		if err := image.WriteTPMState(file, f.TPM); err != nil {
			return fmt.Errorf("write the TPM state: %w", err)
		}
	}
	file := guestxml.VariablesFile(d)
	if file == "" || f.Variables == nil {
		return nil
	}
	err := PreserveNVRAM(h, d)
	if err == nil {
		err = image.WriteStateFile(file, f.Variables)
	}
	if err != nil {
		return fmt.Errorf("write the UEFI variables: %w", err)
	}
	return h.ChownToQEMU(ctx, d, []string{file})
}
