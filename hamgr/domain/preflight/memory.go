package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/sysfile"
)

// A guest that is booted after a failure has nothing on its backup before: no memory, and no device. So its backup says now and then whether these
// would be free.

// memory is a kind of it: of which pages, and on which NUMA nodes of the host.
type memory struct {
	page  uint64 // bytes; 0: ordinary memory
	nodes string // as libvirt writes them; empty: any
}

// addMemory adds what a guest takes of each kind, in bytes. usual is the size of a huge page if the guest does not say it.
func addMemory(d *libvirtxml.Domain, usual uint64, sum map[memory]uint64) {
	add := func(cell uint, bytes uint64) { sum[memory{pageOf(d, cell, usual), nodesOf(d, cell)}] += bytes }
	if d.CPU == nil || d.CPU.Numa == nil || len(d.CPU.Numa.Cell) == 0 {
		add(0, guestxml.MemoryOf(d))
		return
	}
	for at, c := range d.CPU.Numa.Cell {
		id := uint(at)
		if c.ID != nil {
			id = *c.ID
		}
		add(id, uint64(c.Memory)*guestxml.Unit(c.Unit))
	}
}

func pageOf(d *libvirtxml.Domain, cell uint, usual uint64) (size uint64) {
	if d.MemoryBacking == nil || d.MemoryBacking.MemoryHugePages == nil {
		return 0
	}
	pages := d.MemoryBacking.MemoryHugePages.Hugepages
	if len(pages) == 0 {
		return usual
	}
	for _, p := range pages {
		if p.Nodeset == "" && size == 0 || slices.Contains(nodeSet(p.Nodeset), cell) {
			size = uint64(p.Size) * guestxml.Unit(p.Unit)
		}
	}
	if size <= uint64(os.Getpagesize()) {
		return 0
	}
	return size
}

// nodesOf are the only ones that a part of the guest's memory may be on.
func nodesOf(d *libvirtxml.Domain, cell uint) string {
	if d.NUMATune == nil {
		return ""
	}
	mode, nodes := "", ""
	if m := d.NUMATune.Memory; m != nil {
		mode, nodes = m.Mode, m.Nodeset
	}
	for _, n := range d.NUMATune.MemNodes {
		if n.CellID == cell {
			mode, nodes = n.Mode, n.Nodeset
		}
	}
	if !slices.Contains([]string{"", "strict", "restrictive"}, mode) {
		return ""
	}
	return nodes
}

// nodeSet reads a list such as 0-3,^2,5.
func nodeSet(text string) (set []uint) {
	for _, part := range strings.Split(text, ",") {
		part, without := strings.CutPrefix(strings.TrimSpace(part), "^")
		from, to, several := strings.Cut(part, "-")
		first, err := strconv.ParseUint(from, 10, 16)
		last := first
		if several && err == nil {
			last, err = strconv.ParseUint(to, 10, 16)
		}
		for n := first; err == nil && n <= last; n++ {
			if set = slices.DeleteFunc(set, func(m uint) bool { return m == uint(n) }); !without {
				set = append(set, uint(n))
			}
		}
	}
	return set
}

// hugePages are those of a size that nobody has, by what the kernel says below sys.
func hugePages(sys string, size uint64, nodes string) (free uint64) {
	dir := fmt.Sprintf("hugepages/hugepages-%dkB", size>>10)
	if nodes == "" {
		dir = filepath.Join(sys, "kernel/mm", dir)
		free = sysfile.Number(dir, "free_hugepages")
		return free - min(free, sysfile.Number(dir, "resv_hugepages"))
	}
	for _, n := range nodeSet(nodes) {
		free += sysfile.Number(filepath.Join(sys, "devices/system/node", fmt.Sprint("node", n), dir), "free_hugepages")
	}
	return free
}

// memoryMisfits says what is missing of that memory. free is what there is of the ordinary one.
func memoryMisfits(sys string, needs map[memory]uint64, free uint64) (list []string) {
	total := map[memory]uint64{}
	for m, bytes := range needs {
		total[memory{page: m.page}] += bytes
		if m.page > 0 && m.nodes != "" {
			total[m] += bytes
		}
	}
	for m, bytes := range total {
		if m.page == 0 {
			if bytes > free {
				list = append(list, fmt.Sprintf("booting it needs %d MiB of memory, but only %d MiB are free", bytes>>20, free>>20))
			}
			continue
		}
		where, there := "", hugePages(sys, m.page, m.nodes)
		if m.nodes != "" {
			where = " on NUMA node " + m.nodes
		}
		if need := (bytes + m.page - 1) / m.page; need > there {
			list = append(list, fmt.Sprintf("booting it needs %d huge pages of %d KiB%s, but only %d are free; reserve more (/sys/kernel/mm/hugepages)", need, m.page>>10, where, there))
		}
	}
	slices.Sort(list)
	return list
}
