package guestxml

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// PinnedNodes returns the host's NUMA nodes that the definition names, in any mode.
func PinnedNodes(d *libvirtxml.Domain) []uint {
	tune := valueOrZero(d.NUMATune)
	sets := []string{valueOrZero(tune.Memory).Nodeset}
	for _, n := range tune.MemNodes {
		sets = append(sets, n.Nodeset)
	}
	for kind := range MemoryByKind(d, 0) {
		sets = append(sets, kind.Nodes)
	}
	return union(sets)
}

// PinnedCPUs returns the host's CPUs to which the guest's vCPUs, emulator or I/O threads are pinned.
func PinnedCPUs(d *libvirtxml.Domain) []uint {
	tune := valueOrZero(d.CPUTune)
	sets := []string{valueOrZero(d.VCPU).CPUSet, valueOrZero(tune.EmulatorPin).CPUSet}
	for _, pin := range tune.VCPUPin {
		sets = append(sets, pin.CPUSet)
	}
	for _, pin := range tune.IOThreadPin {
		sets = append(sets, pin.CPUSet)
	}
	return union(sets)
}

func union(sets []string) (all []uint) {
	for _, set := range sets {
		all = append(all, ParseSet(set)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// maxSetMember is the highest CPU or node number that libvirt accepts.
const maxSetMember = 16383

// ParseSet returns the members of a set of CPUs or nodes such as "0-3,^2,5", in ascending order. It skips the parts
// that are malformed.
func ParseSet(text string) (members []uint) {
	var included []bool
	for part := range strings.SplitSeq(text, ",") {
		part, excluded := strings.CutPrefix(strings.TrimSpace(part), "^")
		from, to, _ := strings.Cut(part, "-")
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(cmp.Or(to, from))
		if firstErr != nil || lastErr != nil || last > maxSetMember {
			continue
		}
		included = append(included, make([]bool, max(0, last+1-len(included)))...)
		for n := first; n <= last; n++ {
			included[n] = !excluded
		}
	}
	for n, is := range included {
		if is {
			members = append(members, uint(n))
		}
	}
	return members
}
