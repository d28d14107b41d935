package domain

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/sysfile"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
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

const sysfs = "/sys"

// StartNeeds are a guest's, of a host that would boot it from disks which that has already.
func (i Info) StartNeeds(host string) Needs {
	n := Needs{XML: i.XML, Host: host, Around: map[string]string{}}
	for _, address := range guestxml.PCIDevices(i.Domain) {
		n.Around[pciKey(address)] = pciModel(sysfs, address)
	}
	return n
}

// StartMisfits are the reasons why a guest could not be booted here now, together with others that would be booted at the same time: their XML. free is
// how much ordinary memory there is for them, in bytes.
func (h *Host) StartMisfits(ctx context.Context, n Needs, others []string, free uint64) ([]string, error) {
	d, err := guestxml.Parse(n.XML)
	if err != nil {
		return nil, err
	}
	needs := map[memory]uint64{}
	usual, err := MemoryInfo("Hugepagesize")
	if err != nil { // a kernel without huge pages has none of any size that are free
		usual = 2 << 20
	}
	addMemory(d, usual, needs)
	kinds := slices.Collect(maps.Keys(needs))
	for _, text := range others {
		if other, err := guestxml.Parse(text); err == nil {
			addMemory(other, usual, needs)
		}
	}
	maps.DeleteFunc(needs, func(m memory, _ uint64) bool { // what only others need is not this guest's fault
		return !slices.ContainsFunc(kinds, func(k memory) bool { return k.page == m.page })
	})
	list := memoryMisfits(sysfs, needs, free)
	if len(guestxml.PCIDevices(d)) == 0 {
		return list, nil
	}
	used, err := look(ctx, h, "list the host devices in use", func(c *libvirt.Connect) (map[string]string, error) {
		used := map[string]string{}
		neighbours, err := neighboursOf(c, d.UUID)
		for _, other := range neighbours {
			for _, address := range guestxml.PCIDevices(other) {
				used[address] = other.Name
			}
		}
		return used, err
	})
	return append(list, deviceMisfits(sysfs, d, n, used)...), err
}

// MemoryInfo is a line of proc_meminfo(5), in bytes.
func MemoryInfo(name string) (uint64, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		var kib uint64
		if n, _ := fmt.Sscanf(line, name+": %d kB", &kib); n == 1 {
			return kib << 10, nil
		}
	}
	return 0, fmt.Errorf("/proc/meminfo has no %s", name)
}

// pciModel says what a device of this host is; empty: there is none.
func pciModel(sys, address string) string {
	read := func(name string) string {
		return strings.TrimPrefix(textIn(sys, "bus/pci/devices", address, name), "0x")
	}
	if vendor := read("vendor"); vendor != "" {
		return vendor + ":" + read("device")
	}
	return ""
}

// textIn is what the kernel says in a file; "": there is none.
func textIn(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}

// pciKey is a device's name in Needs.Around.
func pciKey(address string) string { return "PCI device " + address }

// deviceMisfits are about the devices of its host that a guest has. used has the domains that run here, by device.
func deviceMisfits(sys string, d *libvirtxml.Domain, n Needs, used map[string]string) (list []string) {
	for _, address := range guestxml.PCIDevices(d) {
		wanted, here := n.Around[pciKey(address)], pciModel(sys, address)
		switch {
		case here == "":
			list = append(list, fmt.Sprintf("it has no PCI device %s, which the guest uses", address))
		case wanted != "" && wanted != here:
			list = append(list, fmt.Sprintf("its PCI device %s is %s, but the guest uses %s", address, here, wanted))
		case used[address] != "":
			list = append(list, fmt.Sprintf("its domain %s is using PCI device %s, which the guest needs", used[address], address))
		}
	}
	return list
}

// usbMisfits are about the USB devices of its host that a guest has, and without which it does not boot.
func usbMisfits(sys string, d *libvirtxml.Domain) (list []string) {
	var here []string // by what they are, and by where they are
	dirs, _ := filepath.Glob(filepath.Join(sys, "bus/usb/devices/*"))
	for _, dir := range dirs {
		here = append(here, textIn(dir, "idVendor")+":"+textIn(dir, "idProduct"),
			fmt.Sprintf("%d on bus %d", sysfile.Number(dir, "devnum"), sysfile.Number(dir, "busnum")))
	}
	for _, dev := range guestxml.Devices(d).Hostdevs {
		if dev.SubsysUSB == nil || dev.SubsysUSB.Source == nil || dev.SubsysUSB.Source.StartUpPolicy == "optional" {
			continue
		}
		s, wanted := dev.SubsysUSB.Source, ""
		if s.Vendor != nil && s.Product != nil {
			wanted = strings.ToLower(strings.TrimPrefix(s.Vendor.ID, "0x") + ":" + strings.TrimPrefix(s.Product.ID, "0x"))
		} else if s.Address != nil && s.Address.Bus != nil && s.Address.Device != nil {
			wanted = fmt.Sprintf("%d on bus %d", *s.Address.Device, *s.Address.Bus)
		}
		if wanted != "" && !slices.Contains(here, wanted) {
			list = append(list, fmt.Sprintf("it has no USB device %s, which the guest uses; "+
				"plug one in, or set startupPolicy='optional' (virsh edit) and restart the guest", wanted))
		}
	}
	return list
}
