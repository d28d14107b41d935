package core

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// SubstituteSuffix ends the name of a pool that takes the copies which belong into another, such as a volume group.
const SubstituteSuffix = "-hamgr"

// Pool is a storage pool of libvirt in which a host keeps copies of disks. The one without a name is disk_dir.
type Pool struct {
	Name       string `json:"name"`
	Dir        string `json:"dir"`
	FileSystem uint64 `json:"file_system"` // the same for all pools of a host that share their space
	Total      uint64 `json:"total_bytes"`
	Free       uint64 `json:"free_bytes"`
}

// KnowsPools reports whether all nodes understand Order.Pools and Order.LeftShared.
func (s State) KnowsPools() bool { return s.Level() >= Since["Protection.pools"] }

// diskFit is where the disks of a new replica would go on one host.
type diskFit struct {
	needed  map[uint64]uint64 // bytes, by file system
	outside int               // the number of the guest's pools that the host lacks, or that are too full
	short   bool              // disk_dir is too full for the rest
}

// fitDisks places the disks of p as the node would. If its pools are not known, it has none, but enough space.
func (pl *placement) fitDisks(p Protection, node string) diskFit {
	fit := diskFit{needed: map[uint64]uint64{}}
	var pools []Pool
	if pl.seeds[p.Domain] == node { // Its seed has the space.
		return fit
	}
	if pl.view.Pools != nil && len(p.Pools) > 0 {
		pools = pl.view.Pools(node)
	}
	take := func(bytes uint64, names ...string) bool {
		i := slices.IndexFunc(pools, func(pool Pool) bool { return slices.Contains(names, pool.Name) })
		if i < 0 || pools[i].Free < pl.promised[node].disk[pools[i].FileSystem]+fit.needed[pools[i].FileSystem]+bytes {
			return false
		}
		fit.needed[pools[i].FileSystem] += bytes
		return true
	}
	for _, name := range slices.Sorted(maps.Keys(p.Pools)) {
		if name == "" || !take(p.Pools[name], name, name+SubstituteSuffix) {
			fit.outside++
			fit.short = !take(p.Pools[name], "") && pools != nil || fit.short
		}
	}
	return fit
}

// promiseDisks sets aside the space for the disks of p on a node.
func (pl *placement) promiseDisks(node string, p Protection) {
	r := pl.promised[node]
	needed := pl.fitDisks(p, node).needed
	for on, bytes := range r.disk {
		needed[on] += bytes
	}
	r.disk = needed
	pl.promised[node] = r
}

// The sizes of huge pages on x86, in bytes.
const (
	HugePage2M = 2 << 20
	HugePage1G = 1 << 30
)

// HugePages is a number of huge pages of each size. A host's huge pages are a pool of their own: they cannot hold
// ordinary memory, or pages of the other size.
type HugePages struct {
	Size2M uint64 `json:"2m,omitempty"`
	Size1G uint64 `json:"1g,omitempty"`
}

// Bytes returns the total size of the pages.
func (h HugePages) Bytes() uint64 { return h.Size2M*HugePage2M + h.Size1G*HugePage1G }

// AsHugePages returns the value to record for a guest with these pages: none while a node would not understand them.
func (s State) AsHugePages(h HugePages) HugePages {
	if s.Level() < Since["Protection.huge_pages"] {
		return HugePages{}
	}
	return h
}

// CheckSpecialMemory returns an error if the node's hamgr cannot hold a replica of a guest with NUMA cells, DIMMs, huge
// pages or locked memory. An older version would fail with an obscure message, or restore the guest with ordinary
// pages.
func (n Node) CheckSpecialMemory() error {
	if n.Level() < Since["Protection.huge_pages"] {
		return errors.New("its hamgr is too old for a guest with NUMA cells, DIMMs, huge pages or locked memory; " +
			"upgrade hamgr there, or use mode restart")
	}
	return nil
}

// OrdinaryMemory returns the part of the guest's memory that is not in huge pages, in bytes.
func (p Protection) OrdinaryMemory() uint64 { return p.Memory - min(p.Memory, p.HugePages.Bytes()) }

// reservation is memory and disk space on one host that is promised to guests, and that it may still report as free.
type reservation struct {
	ordinary uint64 // bytes
	huge     HugePages
	disk     map[uint64]uint64 // bytes, by file system
}

// promise sets aside the memory of p on a node.
func (pl *placement) promise(node string, p Protection) {
	r := pl.promised[node]
	r.ordinary += p.OrdinaryMemory()
	r.huge.Size2M += p.HugePages.Size2M
	r.huge.Size1G += p.HugePages.Size1G
	pl.promised[node] = r
}

// lacksMemory says which memory a node lacks for the replica of p, or returns "". A guest in restart mode needs none
// until it is booted, and the node checks that itself.
func (pl *placement) lacksMemory(p Protection, node string) string {
	free, known := pl.view.MemoryFree[node]
	if !known || p.Mode == ModeRestart {
		return ""
	}
	promised := pl.promised[node]
	if pl.seeds[p.Domain] == node { // The guest must not compete with its own seed.
		promised.ordinary -= min(promised.ordinary, p.OrdinaryMemory())
		promised.huge.Size2M -= min(promised.huge.Size2M, p.HugePages.Size2M)
		promised.huge.Size1G -= min(promised.huge.Size1G, p.HugePages.Size1G)
	}
	if left := free - min(free, promised.ordinary); left < p.OrdinaryMemory() {
		return fmt.Sprintf("has %d MiB of memory free for replicas, but %d MiB are needed",
			left>>20, p.OrdinaryMemory()>>20)
	}
	if pl.view.HugePagesFree == nil {
		return ""
	}
	huge, known := pl.view.HugePagesFree(node)
	for _, pool := range []struct {
		size                   string
		free, promised, needed uint64
	}{
		{"2 MiB", huge.Size2M, promised.huge.Size2M, p.HugePages.Size2M},
		{"1 GiB", huge.Size1G, promised.huge.Size1G, p.HugePages.Size1G},
	} {
		if left := pool.free - min(pool.free, pool.promised); known && left < pool.needed {
			return fmt.Sprintf("has %d free huge pages of %s, but %d are needed", left, pool.size, pool.needed)
		}
	}
	return ""
}
