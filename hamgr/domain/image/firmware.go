package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

// Besides its disks, a guest can have two files with persistent state: its UEFI variables (NVRAM), and the state of its
// emulated TPM. Checkpoints contain both. A guest that is booted on another host needs the files themselves, or it
// would lose its boot entries and its TPM secrets. Restart mode replicates them as extra disks, whose targets are names
// that libvirt does not accept for real disks. The other modes send them with the guest's definition.
const (
	NVRAMTarget = "nvram"
	TPMTarget   = "tpm"
)

// IsFirmwareTarget reports whether a target stands for the UEFI variables or the TPM state instead of a disk.
func IsFirmwareTarget(target string) bool { return target == NVRAMTarget || target == TPMTarget }

// nvramDevice is QEMU's name for the flash memory with the UEFI variables. flash0 holds the firmware's code.
const nvramDevice = "/machine/system.flash1"

// FirmwareDisks returns the UEFI variables and the TPM state of a running guest as disks, as far as it has them. The
// TPM state comes last, and has no block node, because swtpm writes that file and QEMU does not.
func FirmwareDisks(ctx context.Context, h *virt.Host, i virt.Info) (disks []Disk, err error) {
	if guestxml.VariablesFile(i.Domain) != "" {
		drives, err := queryDrives(ctx, h, i.Name)
		if err != nil {
			return nil, err
		}
		flash := drives[nvramDevice]
		if flash == nil {
			return nil, fmt.Errorf("QEMU did not report where it stores the firmware variables of %s", i.Name)
		}
		disks = append(disks, Disk{
			Target: NVRAMTarget, Size: flash.Image.Size, Allocated: flash.Image.Size, Node: flash.Node,
			Image: Image{Path: flash.Image.File, Format: flash.Image.Format},
		})
	}
	if path := guestxml.TPMFile(guestxml.TPMDir, i.Domain); path != "" {
		disks = append(disks, Disk{
			Target: TPMTarget, Size: wire.FileDisk, Allocated: wire.FileDisk, Image: Image{Path: path, Format: "raw"},
		})
	}
	return disks, nil
}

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

// ReadStateFile reads UEFI variables or a TPM state. It returns nil if path is empty or the file does not exist.
func ReadStateFile(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// WriteStateFile atomically replaces a file with UEFI variables or a TPM state, and creates its directory if necessary.
func WriteStateFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil { // QEMU and swtpm run as other users.
		return err
	}
	return durable.Replace(path, data)
}

// WriteTPMState replaces the permanent state of a TPM. It also removes the two files in which swtpm keeps the volatile
// state of a suspended TPM, because they belong to the old state.
func WriteTPMState(path string, data []byte) error {
	for _, extension := range []string{"volatilestate", "savestate"} {
		err := os.Remove(strings.TrimSuffix(path, "permall") + extension)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return WriteStateFile(path, data)
}
