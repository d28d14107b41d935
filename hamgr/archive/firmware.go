package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// ErrFirmware matches the errors that concern only the UEFI variables or the TPM state.
var ErrFirmware = errors.New("the UEFI variables or the TPM state cannot be restored")

func (b Backup) firmware(d *libvirtxml.Domain) (f wire.Firmware, err error) {
	tpm := guestxml.EmulatedTPM(d)
	f.Variables, err = b.readFirmware(nvramFile, guestxml.VariablesFile(d) != "", checkVariables)
	if err == nil {
		f.TPM, err = b.readFirmware(tpmFile, tpm != nil && tpm.Source == nil, nil)
	}
	if err == nil && qcow2.RefersToFiles(f.Variables) {
		err = damage(fmt.Errorf("%s is an image that refers to other files", b.path(nvramFile)))
	}
	if err != nil {
		return wire.Firmware{}, fmt.Errorf("%w: %w", ErrFirmware, err)
	}
	return f, nil
}

// readFirmware returns nil if the backup is not meant to contain the file. A legacy manifest lists no files, so
// there the definition decides whether one is expected, and plausible replaces the checksum.
func (b Backup) readFirmware(name string, expected bool, plausible func([]byte) error) ([]byte, error) {
	if !b.Legacy() {
		if _, listed := b.file(name); !listed {
			return nil, nil
		}
		return b.read(name)
	}
	data, err := b.read(name)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !expected:
		return nil, nil
	case err != nil:
		return nil, err
	case len(data) == 0:
		err = errors.New("it is empty")
	case plausible != nil:
		err = plausible(data)
	}
	if err != nil {
		return nil, damage(fmt.Errorf("%s is damaged: %w", b.path(name), err))
	}
	return data, nil
}

// checkVariables detects a truncated UEFI variable store. A raw store is a whole number of flash sectors, and its
// firmware volume header states its length.
func checkVariables(data []byte) error {
	const (
		sector          = 4096
		lengthOffset    = 32 // in the firmware volume header
		signatureOffset = 40
		qcow2Magic      = "QFI\xfb"
	)
	if len(data) >= sector && string(data[:4]) == qcow2Magic {
		return nil
	}
	whole := len(data) >= sector && len(data)%sector == 0
	hasHeader := whole && string(data[signatureOffset:][:4]) == "_FVH"
	if !whole || hasHeader && binary.LittleEndian.Uint64(data[lengthOffset:]) > uint64(len(data)) {
		return fmt.Errorf("it is truncated to %d bytes", len(data))
	}
	return nil
}
