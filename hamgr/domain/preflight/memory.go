package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/sysfile"
)

// memoryNeeds is how many bytes of each kind of memory one or more guests need.
type memoryNeeds map[guestxml.MemoryKind]uint64

// add adds the memory of a guest.
func (needs memoryNeeds) add(d *libvirtxml.Domain) {
	for kind, bytes := range guestxml.MemoryByKind(d, DefaultHugePageSize()) {
		needs[kind] += bytes
	}
}

// DefaultHugePageSize returns the size of this host's huge pages for a guest that names no size, in bytes.
func DefaultHugePageSize() uint64 {
	size, _ := MemoryInfo("Hugepagesize") // A kernel without huge pages has no free ones of any size.
	return cmp.Or(size, core.HugePage2M)
}

// HugePagesOf returns the huge pages that a guest uses on this host.
func HugePagesOf(d *libvirtxml.Domain) core.HugePages {
	return guestxml.HugePages(d, DefaultHugePageSize())
}

// FreeHugePages returns the huge pages that this host can give to replicas.
func FreeHugePages() core.HugePages {
	return core.HugePages{
		Size2M: freeHugePages(virt.Sysfs, guestxml.MemoryKind{PageSize: core.HugePage2M}),
		Size1G: freeHugePages(virt.Sysfs, guestxml.MemoryKind{PageSize: core.HugePage1G}),
	}
}

// CheckMemoryPools returns the reasons why this host lacks the huge pages, or the memory on specific NUMA nodes, for a
// second copy of a guest. It also returns how many bytes of the guest are in huge pages; the caller checks the rest
// against the host's ordinary memory.
func CheckMemoryPools(ctx context.Context, h *virt.Host, n Needs) (problems finding.List, huge uint64, err error) {
	d, err := guestxml.Parse(n.XML)
	if err != nil {
		return nil, 0, err
	}
	pages := HugePagesOf(d)
	if size := cmp.Or(n.HugePageSize, DefaultHugePageSize()); guestxml.HugePages(d, size) != pages {
		problems = append(problems, finding.Block(finding.HugePages,
			"its default huge page size is %d KiB, but the guest's pages have %d KiB",
			DefaultHugePageSize()>>10, size>>10).
			Advise("set <page size> in the guest's <hugepages>, and restart the guest"))
	}
	if len(problems) > 0 || pages.Bytes() == 0 && len(guestxml.PinnedNodes(d)) == 0 {
		return problems, pages.Bytes(), nil
	}
	needs := memoryNeeds{}
	needs.add(d)
	// An older replica, or the guest's copy from before a failover, gives up its pages before the new standby starts.
	here, err := h.Inspect(ctx, d.Name)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return nil, 0, err
	}
	if here.PID != 0 && here.UUID == d.UUID {
		for kind, bytes := range guestxml.MemoryByKind(here.Domain, DefaultHugePageSize()) {
			needs[kind] -= min(needs[kind], bytes)
		}
	}
	return poolProblems(virt.Sysfs, "the guest needs", needs), pages.Bytes(), nil
}

// bootMemoryProblems returns the reasons why a guest could not boot together with others, whose definitions are given.
// free is the host's ordinary memory.
func bootMemoryProblems(d *libvirtxml.Domain, others []string, free uint64) finding.List {
	needs := memoryNeeds{}
	needs.add(d)
	own := needs.byPool()
	for _, text := range others {
		if other, err := guestxml.Parse(text); err == nil {
			needs.add(other)
		}
	}
	maps.DeleteFunc(needs, func(kind guestxml.MemoryKind, _ uint64) bool { // Page sizes that only the others use.
		_, used := own[guestxml.MemoryKind{PageSize: kind.PageSize}]
		return !used
	})
	return memoryMisfits(virt.Sysfs, needs, free)
}

// memoryMisfits returns the reasons why guests with these needs could not boot. free is the host's ordinary memory.
func memoryMisfits(sys string, needs memoryNeeds, free uint64) finding.List {
	list := poolProblems(sys, "booting it needs", needs)
	if bytes := needs.byPool()[guestxml.MemoryKind{}]; bytes > free {
		list = append(list, finding.Block(finding.Memory, "booting it needs %d MiB of memory, but only %d MiB are free",
			bytes>>20, free>>20))
	}
	return list
}

// byPool returns the needs for each set of NUMA nodes, and under the empty set the total for each page size.
func (needs memoryNeeds) byPool() memoryNeeds {
	pools := memoryNeeds{}
	for kind, bytes := range needs {
		pools[guestxml.MemoryKind{PageSize: kind.PageSize}] += bytes
		if kind.Nodes != "" {
			pools[kind] += bytes
		}
	}
	return pools
}

// poolProblems compares the needs with every pool except the host's ordinary memory as a whole. Each message starts
// with subject. sys is the root of sysfs.
func poolProblems(sys, subject string, needs memoryNeeds) (list finding.List) {
	for kind, bytes := range needs.byPool() {
		where := ""
		if kind.Nodes != "" {
			where = " on NUMA node " + kind.Nodes
		}
		if kind.PageSize == 0 {
			if free, known := availableOnNodes(sys, kind.Nodes); known && bytes > free {
				list = append(list, finding.Block(finding.Memory, "%s %d MiB of memory%s, but only %d MiB are free",
					subject, bytes>>20, where, free>>20))
			}
			continue
		}
		pages, free := (bytes+kind.PageSize-1)/kind.PageSize, freeHugePages(sys, kind)
		if pages > free {
			list = append(list, finding.Block(finding.HugePages, "%s %d huge pages of %d KiB%s, but only %d are free",
				subject, pages, kind.PageSize>>10, where, free).Advise("reserve more (/sys/kernel/mm/hugepages)"))
		}
	}
	return list.Sorted()
}

// freeHugePages returns how many pages of a kind are neither used nor reserved. It includes those that the kernel may
// allocate on demand (nr_overcommit_hugepages).
func freeHugePages(sys string, kind guestxml.MemoryKind) uint64 {
	pool := fmt.Sprintf("hugepages/hugepages-%dkB", kind.PageSize>>10)
	count := func(name string) uint64 { return sysfile.Number(filepath.Join(sys, "kernel/mm", pool), name) }
	allowed, surplus := count("nr_overcommit_hugepages"), count("surplus_hugepages")
	free := allowed - min(allowed, surplus)
	if kind.Nodes == "" {
		free += count("free_hugepages")
		return free - min(free, count("resv_hugepages"))
	}
	for _, node := range guestxml.ParseSet(kind.Nodes) {
		free += sysfile.Number(filepath.Join(nodeDir(sys, node), pool), "free_hugepages")
	}
	return free
}

// availableFields are the fields of a NUMA node's meminfo that count as available.
var availableFields = []string{"MemFree:", "Active(file):", "Inactive(file):", "SReclaimable:"}

// availableOnNodes returns the free and the reclaimable memory of some NUMA nodes, in bytes. A strictly bound guest
// that needs more would trigger the OOM killer, however much memory the other nodes have.
//
// known is false if the nodes are all that the host has. The figure for the whole host is more accurate then.
func availableOnNodes(sys, nodes string) (bytes uint64, known bool) {
	set := guestxml.ParseSet(nodes)
	if len(missingFrom(set, readSet(sys, "devices/system/node/has_memory"))) == 0 {
		return 0, false
	}
	for _, node := range set {
		text, err := os.ReadFile(filepath.Join(nodeDir(sys, node), "meminfo"))
		if err != nil {
			return 0, false
		}
		for line := range strings.Lines(string(text)) {
			var name string
			var kib uint64
			_, err := fmt.Sscanf(line, "Node %d %s %d kB", new(uint), &name, &kib)
			if err == nil && slices.Contains(availableFields, name) {
				bytes += kib << 10
			}
		}
	}
	return bytes, len(set) > 0
}

func nodeDir(sys string, node uint) string {
	return filepath.Join(sys, "devices/system/node", fmt.Sprint("node", node))
}

// MemoryInfo returns a value from /proc/meminfo, such as MemAvailable, in bytes.
func MemoryInfo(name string) (uint64, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		var kib uint64
		n, _ := fmt.Sscanf(line, name+": %d kB", &kib)
		if n == 1 {
			return kib << 10, nil
		}
	}
	return 0, fmt.Errorf("/proc/meminfo has no %s", name)
}

const (
	onlineCPUs  = "devices/system/cpu/online"
	onlineNodes = "devices/system/node/online"
)

// pinnedCPUs returns the CPUs of this host that a guest is pinned to. A definition may also name CPUs that do not
// exist, as in cpuset='0-255'; other hosts need not have those either.
func pinnedCPUs(sys string, d *libvirtxml.Domain) []uint {
	online := readSet(sys, onlineCPUs)
	return slices.DeleteFunc(guestxml.PinnedCPUs(d), func(cpu uint) bool { return !slices.Contains(online, cpu) })
}

// pinningProblems returns the reasons why this host lacks the CPUs or NUMA nodes that a guest is pinned to. cpus is the
// result of pinnedCPUs on the guest's host. If sysfs cannot be read, the start of the standby decides.
func pinningProblems(sys string, d *libvirtxml.Domain, cpus []uint) (list finding.List) {
	check := func(what string, pinned, online []uint, elements string) {
		if missing := missingFrom(online, pinned); len(online) > 0 && len(missing) > 0 {
			list = append(list, finding.Block(finding.Pinning, "the guest is pinned to %s %s, which this host lacks",
				what, strings.ReplaceAll(strings.Trim(fmt.Sprint(missing), "[]"), " ", ",")).
				Advise("change the guest's %s (virsh edit), and restart the guest", elements))
		}
	}
	check("CPU", cpus, readSet(sys, onlineCPUs), "<cputune> or cpuset")
	check("NUMA node", guestxml.PinnedNodes(d), readSet(sys, onlineNodes), "<numatune> or <nodemask>")
	return list
}

// readSet reads a list of CPUs or nodes from sysfs. It returns nil if the file cannot be read.
func readSet(sys, file string) []uint { return guestxml.ParseSet(virt.ReadSysFile(sys, file)) }

// missingFrom returns the members of wanted that are not in set.
func missingFrom(set, wanted []uint) []uint {
	return slices.DeleteFunc(slices.Clone(wanted), func(n uint) bool { return slices.Contains(set, n) })
}
