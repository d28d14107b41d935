package core

import (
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
