package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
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

// FlashBlock is the name of the RAM block that holds the UEFI variables.
const FlashBlock = "system.flash1"

// OpenFlash returns the UEFI variables of a running guest as the guest sees them, until ctx ends. It returns nil if the
// guest has none. It reads QEMU's memory, because the file may have any format. If the host forbids that, it reads a
// raw file instead, to which QEMU writes every change immediately.
func OpenFlash(ctx context.Context, h *virt.Host, i virt.Info) (*io.SectionReader, error) {
	if i.Domain.OS == nil || i.Domain.OS.NVRam == nil {
		return nil, nil
	}
	if err := CheckResponding(ctx, h, i.Domain); err != nil {
		return nil, err
	}
	drives, err := queryDrives(ctx, h, i.Name)
	code, variables := drives["/machine/system.flash0"], drives[nvramDevice]
	if code == nil || variables == nil {
		return nil, err
	}
	var f *os.File
	// The firmware's code ends at 4 GiB, and the variables are directly below it.
	at, err := hostAddress(ctx, h, i.Name, 1<<32-code.Image.Size-variables.Image.Size)
	if err == nil {
		f, err = os.Open(fmt.Sprintf("/proc/%d/mem", i.PID))
	}
	if err != nil && (variables.Image.Format == "raw" || variables.Image.Format == "file") {
		h.Log.Info("reading the UEFI variables from their file", "domain", i.Name, "cause", err)
		at = 0
		f, err = os.Open(variables.Image.File)
	}
	if err != nil {
		return nil, fmt.Errorf("open the UEFI variables: %w", err)
	}
	context.AfterFunc(ctx, func() { f.Close() })
	return io.NewSectionReader(f, at, int64(variables.Image.Size)), nil
}

// hostAddress translates the guest's address of the flash into QEMU's. QEMU refuses while the guest writes to the flash.
func hostAddress(ctx context.Context, h *virt.Host, name string, physical uint64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
	defer cancel()
	for {
		var reply string
		command := map[string]string{"command-line": fmt.Sprintf("gpa2hva %#x", physical)}
		if err := h.Monitor(name).Execute(ctx, "human-monitor-command", command, &reply); err != nil {
			return 0, err
		}
		if _, address, found := strings.Cut(reply, "("+FlashBlock+") is "); found {
			return strconv.ParseInt(strings.TrimSpace(address), 0, 64)
		}
		if !strings.Contains(reply, "not RAM") || wait.Sleep(ctx, virt.PollInterval) != nil {
			return 0, fmt.Errorf("gpa2hva: %s", strings.TrimSpace(reply))
		}
	}
}
