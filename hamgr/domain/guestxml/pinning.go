package guestxml

import "libvirt.org/go/libvirtxml"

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
