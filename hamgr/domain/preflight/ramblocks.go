package preflight

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// RAMBlock is one of QEMU's memory regions: a NUMA cell, a DIMM, a framebuffer or a ROM.
type RAMBlock struct {
	Size    uint64
	MaxSize uint64 // larger than Size if the block is resizable
	Address uint64 // in QEMU's process; 0 before QEMU 8.0, which does not report it
}

// blockLine matches a row of QEMU's table: name, page size, offset, size, maximum size and, optionally, the address.
var blockLine = regexp.MustCompile(
	`^\s*(\S+)\s+\d+ \S+\s+0x[0-9a-f]+ 0x([0-9a-f]+) 0x([0-9a-f]+)(?: 0x([0-9a-f]+))?`)

// QueryRAMBlocks returns the RAM blocks of a domain, by name. QEMU lists them only in a table for people to read. The
// result is empty if that table has an unknown format.
func QueryRAMBlocks(ctx context.Context, h *virt.Host, name string) (map[string]RAMBlock, error) {
	var table struct {
		Text string `json:"human-readable-text"`
	}
	if err := h.Monitor(name).Execute(ctx, "x-query-ramblock", nil, &table); err != nil {
		return nil, err
	}
	return parseBlocks(table.Text), nil
}

func parseBlocks(table string) map[string]RAMBlock {
	hex := func(digits string) uint64 {
		n, _ := strconv.ParseUint(digits, 16, 64) // A missing column is 0.
		return n
	}
	all := map[string]RAMBlock{}
	for line := range strings.Lines(table) {
		if row := blockLine.FindStringSubmatch(line); row != nil {
			all[row[1]] = RAMBlock{Size: hex(row[2]), MaxSize: hex(row[3]), Address: hex(row[4])}
		}
	}
	return all
}

// RAMBlocks returns the RAM blocks of a running guest, sorted by name. It returns nil if the query fails or QEMU does
// not list them. The backup host then sees them only in the first copy.
func RAMBlocks(ctx context.Context, h *virt.Host, name string) (list []apiv1.Block) {
	all, _ := QueryRAMBlocks(ctx, h, name)
	for _, block := range slices.Sorted(maps.Keys(all)) {
		list = append(list, apiv1.Block{Name: block, Size: all[block].Size})
	}
	return list
}

// CheckRAMBlocks returns an error if the QEMU of the named domain could not load a guest with these RAM blocks. It
// returns nil if the query fails or QEMU does not list its blocks.
func CheckRAMBlocks(ctx context.Context, h *virt.Host, name string, guest []apiv1.Block) error {
	here, err := QueryRAMBlocks(ctx, h, name)
	if err != nil || len(here) == 0 {
		return nil
	}
	return compareBlocks(guest, here)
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
