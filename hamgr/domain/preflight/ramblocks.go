package preflight

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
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
	return queryRAMBlocks(ctx, h.Monitor(name))
}

func queryRAMBlocks(ctx context.Context, monitor *qmp.Client) (map[string]RAMBlock, error) {
	var table struct {
		Text string `json:"human-readable-text"`
	}
	if err := monitor.Execute(ctx, "x-query-ramblock", nil, &table); err != nil {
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
