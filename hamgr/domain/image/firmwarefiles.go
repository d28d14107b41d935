package image

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage/wire"
)

// ReadFirmware reads the UEFI variables and the TPM state of a guest on this host. It returns nil if it has neither.
func ReadFirmware(d *libvirtxml.Domain) (*wire.Firmware, error) {
	return ReadFirmwareFiles(guestxml.VariablesFile(d), guestxml.TPMFile(guestxml.TPMDir, d))
}

// ReadFirmwareFiles is ReadFirmware for the given paths, which may be empty.
func ReadFirmwareFiles(variablesPath, tpmPath string) (*wire.Firmware, error) {
	variables, err := ReadStateFile(variablesPath)
	if err != nil {
		return nil, fmt.Errorf("read the UEFI variables: %w", err)
	}
	tpm, err := ReadStateFile(tpmPath)
	if err != nil {
		return nil, fmt.Errorf("read the TPM state: %w", err)
	}
	if variables == nil && tpm == nil {
		return nil, nil
	}
	return &wire.Firmware{Variables: variables, TPM: tpm}, nil
}

// maxStateFile limits a file with UEFI variables or a TPM state. The largest variable store has 64 MiB, and may be a
// qcow2 image.
const maxStateFile = 65 << 20

// ReadStateFile reads UEFI variables or a TPM state. It returns nil if path is empty or the file does not exist.
func ReadStateFile(path string) ([]byte, error) {
	data, err := safepath.ReadFile(path, maxStateFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// WriteStateFile atomically replaces a file with UEFI variables or a TPM state, and creates its directory if necessary.
func WriteStateFile(path string, data []byte) error {
	if err := safepath.MkdirAll(filepath.Dir(path), 0o711); err != nil { // QEMU and swtpm run as other users.
		return err
	}
	return safepath.Beside(path, func(pinned string) error { return durable.Replace(pinned, data) })
}

// WriteTPMState replaces the permanent state of a TPM. It also removes the two files in which swtpm keeps the volatile
// state of a suspended TPM, because they belong to the old state.
func WriteTPMState(path string, data []byte) error {
	for _, extension := range []string{"volatilestate", "savestate"} {
		err := safepath.Beside(strings.TrimSuffix(path, "permall")+extension, os.Remove)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return WriteStateFile(path, data)
}
