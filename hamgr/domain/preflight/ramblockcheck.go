package preflight

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
)

// CheckRAMBlocks returns an error if the QEMU of the named domain could not load a guest with these RAM blocks. It
// also fails if QEMU does not answer. It returns nil if QEMU lacks the query, or lists its blocks in an unknown format.
func CheckRAMBlocks(ctx context.Context, h *virt.Host, name string, guest []apiv1.Block) error {
	return checkRAMBlocks(ctx, h.Monitor(name), guest)
}

func checkRAMBlocks(ctx context.Context, monitor *qmp.Client, guest []apiv1.Block) error {
	here, err := queryRAMBlocks(ctx, monitor)
	if err != nil && !errors.Is(err, qmp.ErrUnknownCommand) {
		return fmt.Errorf("list QEMU's RAM blocks: %w", err)
	}
	if len(here) == 0 {
		return nil
	}
	return compareBlocks(guest, here)
}

// CheckMigratedBlocks returns an error only if a live migration to the named domain is certain to fail for the size of a
// RAM block. In all other cases, QEMU decides.
func CheckMigratedBlocks(ctx context.Context, h *virt.Host, name string, guest []apiv1.Block) error {
	here, _ := QueryRAMBlocks(ctx, h, name)
	return compareCommonBlocks(guest, here)
}

// compareCommonBlocks ignores the blocks that only the guest has, because QEMU also lists those that it does not migrate.
func compareCommonBlocks(guest []apiv1.Block, here map[string]RAMBlock) error {
	return compareBlocks(slices.DeleteFunc(slices.Clone(guest), func(b apiv1.Block) bool {
		_, exists := here[b.Name]
		return !exists
	}), here)
}

// compareBlocks applies QEMU's rule that each block must keep its size, unless it is resizable. The size of a ROM is
// that of its file, which can differ between versions of a firmware package.
func compareBlocks(guest []apiv1.Block, here map[string]RAMBlock) error {
	for _, b := range guest {
		local, exists := here[b.Name]
		fitsAfterResize := local.Size < local.MaxSize && b.Size <= local.MaxSize
		if exists && (b.Size == local.Size || fitsAfterResize) {
			continue
		}
		if !exists && b.Name == guestxml.MainRAM {
			return errors.New("the guest's machine type keeps all of its NUMA cells in one RAM block, " +
				"which cannot be replicated; choose a machine type of version 5.1 or newer (virsh edit), " +
				"and restart the guest")
		}
		return fmt.Errorf("QEMU allocates %d KiB for %s, but the guest has %d KiB; install the same QEMU and firmware "+
			"packages (such as ovmf, seabios, ipxe-qemu) on both hosts, "+
			"and restart the guest if it predates the upgrade", local.Size>>10, b.Name, b.Size>>10)
	}
	return nil
}
