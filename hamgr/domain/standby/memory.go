package standby

import (
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// useSharedMemory puts each NUMA cell and DIMM into a memfd, which hamgr can open through /proc. It keeps huge pages
// and locked memory. The mappings must be shared: in a private one, each page that the restored guest changed would
// exist twice.
func useSharedMemory(t guestxml.Tree) {
	backing := guestxml.Build("memoryBacking", &libvirtxml.DomainMemoryBacking{
		MemorySource: &libvirtxml.DomainMemorySource{Type: "memfd"},
		MemoryAccess: &libvirtxml.DomainMemoryAccess{Mode: "shared"},
	})
	for _, e := range slices.Concat(t.FindElements("memoryBacking/hugepages"), t.FindElements("memoryBacking/locked")) {
		backing.AddChild(e.Copy())
	}
	if backing.SelectElement("hugepages") == nil { // libvirt rejects this mode for huge pages.
		backing.CreateElement("allocation").CreateAttr("mode", "ondemand")
	}
	guestxml.Put(t.Element, "memoryBacking", backing)
	for _, cell := range t.FindElements("cpu/numa/cell[@memAccess='private']") {
		cell.RemoveAttr("memAccess")
	}
	for _, dimm := range t.FindElements(guestxml.PrivateDIMMs) {
		dimm.RemoveAttr("access")
	}
}

// useOnDemandMemory is useSharedMemory for a temporary copy. It allocates a page only when it is used, and takes no
// huge pages away from replicas.
func useOnDemandMemory(t guestxml.Tree) {
	removeAll(t.Element, "memoryBacking", "devices/memory/source/pagesize")
	useSharedMemory(t)
}
