package image

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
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
