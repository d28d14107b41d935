package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file decides whether a guest fits on a host. Drains, moves, balancing and N+1 capacity all add up memory and disk
// space here.

// pressing reports whether a guest needs a host because something has failed or is about to stop. Neither an estimate nor
// the reservations of planned work keep such a guest from a host.
func (s State) pressing(p Protection) bool {
	if p.Phase == Solo || p.Phase == Lost {
		return true
	}
	for _, host := range [...]string{p.Primary, p.Backup} {
		if _, failed := s.FailedPart(p, host); failed || s.Nodes[host].urgent() {
			return true
		}
	}
	return false
}

// lacksCapacity says what a node lacks for the replica of p, or returns "".
func (pl *placement) lacksCapacity(p Protection, node string) string {
	if lack := pl.lacksMemory(p, node, p.replicaMemory()); lack != "" {
		return lack
	}

	// The node itself knows best, for example which old copies it can reuse. It only cannot know what is promised.
	nodeKnows := len(pl.space[node]) == 0 && pl.view.Unfit != nil && !pl.view.unasked
	if p.Phase != Protected || nodeKnows || pl.state.pressing(p) || !pl.fitDisks(p, node).short {
		return ""
	}
	return fmt.Sprintf("lacks the disk space for another %d MiB", p.diskBytes()>>20)
}

// memory is an amount of ordinary memory and huge pages.
type memory struct {
	ordinary uint64 // bytes
	huge     HugePages
}

func (p Protection) memory() memory { return memory{p.OrdinaryMemory(), p.HugePages} }

// replicaMemory returns the memory that the guest's replica takes. In restart mode, it takes none until it is booted.
func (p Protection) replicaMemory() memory {
	if p.Mode == ModeRestart {
		return memory{}
	}
	return p.memory()
}

// plus returns m with other added, or with other subtracted if sign is negative.
func (m memory) plus(other memory, sign int) memory {
	add := func(a, b uint64) uint64 {
		if sign < 0 {
			return a - min(a, b)
		}
		return a + b
	}
	return memory{
		ordinary: add(m.ordinary, other.ordinary),
		huge:     HugePages{Size2M: add(m.huge.Size2M, other.huge.Size2M), Size1G: add(m.huge.Size1G, other.huge.Size1G)},
	}
}

// lacksMemoryToRun says which memory a node lacks to run the guest itself, or returns "".
func (pl *placement) lacksMemoryToRun(p Protection, node string) string {
	return pl.lacksMemory(p, node, p.memory())
}

// lacksMemory says which of the needed memory a node lacks, or returns "".
func (pl *placement) lacksMemory(p Protection, node string, needed memory) string {
	free, known := pl.view.MemoryFree[node]
	if !known {
		return ""
	}
	left, knowsHuge := memory{ordinary: free}, false
	if pl.view.HugePagesFree != nil {
		left.huge, knowsHuge = pl.view.HugePagesFree(node)
	}
	left = left.plus(pl.reservedFrom(p, node), -1)

	const noPages = "has %d free huge pages of %s, but %d are needed"
	switch {
	case left.ordinary < needed.ordinary:
		return fmt.Sprintf("has %d MiB of memory free for replicas, but %d MiB are needed", left.ordinary>>20,
			needed.ordinary>>20)
	case !knowsHuge:
	case left.huge.Size2M < needed.huge.Size2M:
		return fmt.Sprintf(noPages, left.huge.Size2M, "2 MiB", needed.huge.Size2M)
	case left.huge.Size1G < needed.huge.Size1G:
		return fmt.Sprintf(noPages, left.huge.Size1G, "1 GiB", needed.huge.Size1G)
	}
	return ""
}

// reservedFrom returns the memory that a node may report as free, but that p cannot have.
func (pl *placement) reservedFrom(p Protection, node string) memory {
	planned := pl.planned[node]
	if planned == (memory{}) || pl.state.pressing(p) {
		return pl.promised[node]
	}
	if pl.seeds[p.Domain] == node { // The guest must not compete with its own seed.
		planned = planned.plus(p.replicaMemory(), -1)
	}
	return planned.plus(pl.promised[node], 1)
}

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

// fitDisks places the disks of p as the node would. If its pools are not known, it has none, but enough space.
func (pl *placement) fitDisks(p Protection, node string) diskFit {
	hasCopy := node == p.Primary || node == p.Keeper || node == p.Backup && p.Phase == Protected
	if len(p.Pools) == 0 || hasCopy || pl.hasSpace[guestOn{p.Domain, node}] {
		return diskFit{}
	}
	var pools []Pool
	if pl.view.Pools != nil {
		pools = pl.view.Pools(node)
	}

	fit := diskFit{needed: map[uint64]uint64{}}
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
	pl.hasSpace[guestOn{p.Domain, node}] = true
}

// tallyDisks sets aside the space for a copy of the guest that is being made. A complete copy needs none, because its host
// no longer reports that space as free.
func (pl *placement) tallyDisks(p Protection) {
	switch {
	case p.Phase == Syncing:
		pl.promiseDisks(p.Backup, p)
	case p.Seed.Ready:
		pl.hasSpace[guestOn{p.Domain, p.Seed.Host}] = true
	case p.Seed.Host != "":
		pl.promiseDisks(p.Seed.Host, p)
	}
}
