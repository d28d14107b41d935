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

// Beside its disks a guest keeps its firmware's variables (UEFI), in a file that QEMU has as a flash memory, and the state of its emulated
// TPM, in a file that swtpm replaces. Checkpoints have both. A guest that is booted elsewhere needs them, too: its firmware would not know what
// to boot, and its TPM would have none of its secrets. For the backup each is one more disk, with a name that libvirt takes for none.
const (
	NVRAMTarget = "nvram"
	TPMTarget   = "tpm"
)

// IsFirmwareTarget says that a target is no disk for the guest.
func IsFirmwareTarget(target string) bool { return target == NVRAMTarget || target == TPMTarget }

// flashDevice is QEMU's name of the memory with a firmware's variables. The one with the firmware is number 0.
const flashDevice = "/machine/system.flash1"

// FirmwareDisks is what a guest that runs here keeps beside its disks. QEMU has no node for the state of a TPM: that comes last.
func FirmwareDisks(ctx context.Context, h *virt.Host, i virt.Info) (list []Disk, err error) {
	d := i.Domain
	if guestxml.VariablesFile(d) != "" {
		drives, err := drives(ctx, h, i.Name)
		if err != nil {
			return nil, err
		}
		in, ok := drives[flashDevice]
		if !ok {
			return nil, fmt.Errorf("QEMU did not report where it stores the firmware variables of %s", i.Name)
		}
		list = append(list, Disk{Target: NVRAMTarget, Size: in.Image.Size, Allocated: in.Image.Size, Node: in.Node, Image: Image{Path: in.Image.File, Format: in.Image.Format}})
	}
	if file := guestxml.TPMFile(guestxml.TPMDir, d); file != "" {
		list = append(list, Disk{Target: TPMTarget, Size: wire.FileDisk, Allocated: wire.FileDisk, Image: Image{Path: file, Format: "raw"}})
	}
	return list, nil
}

// WriteTPMState replaces all that is here of a TPM. swtpm has two more files beside what a TPM does not forget, for one that only stands still.
func WriteTPMState(file string, data []byte) error {
	for _, kind := range []string{"volatilestate", "savestate"} {
		if err := os.Remove(strings.TrimSuffix(file, "permall") + kind); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return WriteStateFile(file, data)
}

func WriteStateFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil { // QEMU and swtpm have users of their own
		return err
	}
	return durable.Replace(path, data)
}

// ReadFirmware reads the UEFI variables and the TPM state of a guest of this host. It returns nil if the guest has neither.
func ReadFirmware(d *libvirtxml.Domain) (*wire.Firmware, error) {
	var f wire.Firmware
	var err error
	if f.Variables, err = ReadStateFile(guestxml.VariablesFile(d)); err != nil {
		return nil, fmt.Errorf("read the UEFI variables: %w", err)
	}
	if f.TPM, err = ReadStateFile(guestxml.TPMFile(guestxml.TPMDir, d)); err != nil {
		return nil, fmt.Errorf("read the TPM state: %w", err)
	}
	if f.Variables == nil && f.TPM == nil {
		return nil, nil
	}
	return &f, nil
}

func ReadStateFile(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) { // also without a path
		return nil, nil
	}
	return data, err
}
