package preflight

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// QEMU takes a guest's state only where each block of memory has the size that it had. Those of firmware and of the boot programs of network cards
// are as large as their files, which come with packages of their own (ovmf, seabios, ipxe-qemu).

// memoryBlock is how large a block is, and may become.
type memoryBlock struct{ used, most uint64 }

// blockLine is one of QEMU's table: name, size of its pages, offset, size used, size at most.
var blockLine = regexp.MustCompile(`^\s*(\S+)\s+\d+ \S+\s+0x[0-9a-f]+ 0x([0-9a-f]+) 0x([0-9a-f]+)`)

// blocks asks QEMU for all of a domain's memory, by name. A QEMU that has another table for people has no blocks.
func blocks(ctx context.Context, h *virt.Host, name string) (map[string]memoryBlock, error) {
	var table struct {
		Text string `json:"human-readable-text"`
	}
	if err := h.Monitor(name).Execute(ctx, "x-query-ramblock", nil, &table); err != nil {
		return nil, err
	}
	return parseBlocks(table.Text), nil
}

func parseBlocks(table string) map[string]memoryBlock {
	all := map[string]memoryBlock{}
	for line := range strings.Lines(table) {
		if found := blockLine.FindStringSubmatch(line); found != nil {
			used, _ := strconv.ParseUint(found[2], 16, 64)
			most, _ := strconv.ParseUint(found[3], 16, 64)
			all[found[1]] = memoryBlock{used, most}
		}
	}
	return all
}

// CheckRAMBlocks returns an error if the QEMU of the named domain could not load a guest with these RAM blocks.
func CheckRAMBlocks(ctx context.Context, h *virt.Host, name string, guest []client.Block) error {
	here, err := blocks(ctx, h, name)
	if err != nil || len(here) == 0 { // it is not known
		return nil
	}
	return compareBlocks(guest, here)
}

func compareBlocks(guest []client.Block, here map[string]memoryBlock) error {
	for _, b := range guest {
		is, ok := here[b.Name]
		if grows := is.used < is.most; ok && (b.Size == is.used || grows && b.Size <= is.most) {
			continue
		}
		return fmt.Errorf("QEMU allocates %d KiB for %s, but the guest has %d KiB; install the same QEMU and firmware packages (such as ovmf, seabios, ipxe-qemu) on both hosts, and restart the guest if it predates the upgrade", is.used>>10, b.Name, b.Size>>10)
	}
	return nil
}

// RAMBlocks are a running guest's, as its checkpoints have them.
func RAMBlocks(ctx context.Context, h *virt.Host, name string) (list []client.Block) {
	all, _ := blocks(ctx, h, name) // without them its first copy will tell
	for name, b := range all {
		list = append(list, client.Block{Name: name, Size: b.used})
	}
	slices.SortFunc(list, func(a, b client.Block) int { return strings.Compare(a.Name, b.Name) })
	return list
}
