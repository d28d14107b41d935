package image

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/wait"
)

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
	return openFlash(ctx, h, h.Log, i)
}

func openFlash(ctx context.Context, h guestHost, log *slog.Logger, i virt.Info) (*io.SectionReader, error) {
	drives, err := queryDrives(ctx, h, i.Name)
	if err != nil {
		return nil, err
	}
	code, variables := drives["/machine/system.flash0"], drives[nvramDevice]
	if code == nil || variables == nil {
		return nil, nil
	}

	// The firmware's code ends at 4 GiB, and the variables are directly below it.
	f, at, err := openMemory(ctx, h, i, 1<<32-code.Image.Size-variables.Image.Size)
	if err != nil && (variables.Image.Format == "raw" || variables.Image.Format == "file") {
		log.Info("reading the UEFI variables from their file", "domain", i.Name, "cause", err)
		at = 0
		f, err = safepath.Open(variables.Image.File)
	}
	if err != nil {
		return nil, fmt.Errorf("open the UEFI variables: %w", err)
	}
	context.AfterFunc(ctx, func() { f.Close() })
	return io.NewSectionReader(f, at, int64(variables.Image.Size)), nil
}

// openMemory opens QEMU's memory, and returns the offset of the flash at a physical address of the guest.
func openMemory(ctx context.Context, h guestHost, i virt.Info, physical uint64) (f *os.File, at int64, err error) {
	at, err = hostAddress(ctx, h, i.Name, physical)
	if err != nil {
		return nil, 0, err
	}
	f, err = os.Open(virt.ProcPath(i.PID, "mem"))
	return f, at, err
}

// hostAddress translates the guest's address of the flash into QEMU's. QEMU refuses while the guest writes to the
// flash.
func hostAddress(ctx context.Context, h guestHost, name string, physical uint64) (int64, error) {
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
