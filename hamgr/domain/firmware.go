package domain

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/storage/wire"
)

// ReadFirmware reads the UEFI variables and the TPM state of a guest of this host. It returns nil if the guest has neither.
func ReadFirmware(d *libvirtxml.Domain) (*wire.Firmware, error) {
	var f wire.Firmware
	var err error
	if f.Variables, err = readIfAny(guestxml.VariablesFile(d)); err != nil {
		return nil, fmt.Errorf("read the UEFI variables: %w", err)
	}
	if f.TPM, err = readIfAny(guestxml.TPMFile(guestxml.TPMDir, d)); err != nil {
		return nil, fmt.Errorf("read the TPM state: %w", err)
	}
	if f.Variables == nil && f.TPM == nil {
		return nil, nil
	}
	return &f, nil
}

func readIfAny(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) { // also without a path
		return nil, nil
	}
	return data, err
}

// putFirmware puts these files where libvirt looks for them. The guest is defined here, and is off.
func (h *Host) putFirmware(ctx context.Context, d *libvirtxml.Domain, f wire.Firmware) error {
	if file := guestxml.TPMFile(guestxml.TPMDir, d); file != "" && f.TPM != nil {
		if err := replaceTPM(file, f.TPM); err != nil {
			return fmt.Errorf("write the TPM state: %w", err)
		}
	}
	file := guestxml.VariablesFile(d)
	if file == "" || f.Variables == nil {
		return nil
	}
	err := h.keepVariables(d)
	if err == nil {
		err = replace(file, f.Variables)
	}
	if err != nil {
		return fmt.Errorf("write the UEFI variables: %w", err)
	}
	return h.own(ctx, d, []string{file})
}
