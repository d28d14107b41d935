package core

import (
	"cmp"
	"maps"
	"slices"
)

// guestOn identifies a guest's copy on a host.
type guestOn struct{ guest, host string }

func (p Protection) diskBytes() (total uint64) {
	for _, bytes := range p.Pools {
		total += bytes
	}
	return total
}

// diskFit is where the disks of a new replica would go on one host.
type diskFit struct {
	needed  map[uint64]uint64 // bytes, by file system
	outside int               // the number of the guest's pools that the host lacks, or that are too full
	short   bool              // disk_dir is too full for the rest
}

// compare puts the better fit first.
func (f diskFit) compare(other diskFit) int {
	switch {
	case f.short == other.short:
		return cmp.Compare(f.outside, other.outside)
	case f.short:
		return 1
	}
	return -1
}

func (pl *placement) pools(node string) []Pool {
	if pl.view.Pools == nil {
		return nil
	}
	return pl.view.Pools(node)
}

// fitDisks places the disks of p as the node would. If its pools are not known, it has none, but enough space.
func (pl *placement) fitDisks(p Protection, node string) diskFit {
	hasCopy := node == p.Primary || node == p.Keeper || node == p.Backup && p.Phase == Protected
	if len(p.Pools) == 0 || hasCopy || slices.Contains(pl.hasSpace[p.Domain], node) {
		return diskFit{}
	}
	pools, fit := pl.pools(node), diskFit{needed: map[uint64]uint64{}}
	take := func(bytes uint64, names ...string) bool {
		i := slices.IndexFunc(pools, func(pool Pool) bool { return slices.Contains(names, pool.Name) })
		if i < 0 || pools[i].Free < pl.space[node][pools[i].FileSystem]+fit.needed[pools[i].FileSystem]+bytes {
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
	for fileSystem, bytes := range pl.fitDisks(p, node).needed {
		if pl.space[node] == nil {
			pl.space[node] = map[uint64]uint64{}
		}
		pl.space[node][fileSystem] += bytes
	}
	pl.noteSpace(p.Domain, node)
}

func (pl *placement) noteSpace(guest, node string) {
	pl.hasSpace[guest] = withHost(pl.hasSpace[guest], node)
}

// tallyDisks sets aside the space for a copy of the guest that is being made. A complete copy needs none, because its
// host no longer reports that space as free.
func (pl *placement) tallyDisks(p Protection) {
	switch {
	case p.Phase == Syncing:
		pl.promiseDisks(p.Backup, p)
	case p.Seed.Ready:
		pl.noteSpace(p.Domain, p.Seed.Host)
	case p.Seed.Host != "":
		pl.promiseDisks(p.Seed.Host, p)
	}
}
