package core

import "fmt"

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
		huge: HugePages{
			Size2M: add(m.huge.Size2M, other.huge.Size2M),
			Size1G: add(m.huge.Size1G, other.huge.Size1G),
		},
	}
}

// promiseMigration sets aside the memory that a moving guest needs on its backup host, beyond that of its replica.
func (pl *placement) promiseMigration(p Protection, sign int) {
	pl.promised[p.Backup] = pl.promised[p.Backup].plus(p.memory().plus(p.replicaMemory(), -1), sign)
}

// lacksMemoryToRun says which memory a node lacks to run the guest itself, or returns "".
func (pl *placement) lacksMemoryToRun(p Protection, node string) string {
	return pl.lacksMemory(p, node, p.memory())
}

// surelyLacksMemory is a quick test that spares a full cluster the sentences of lacksMemory.
func (pl *placement) surelyLacksMemory(p *Protection, node string) bool {
	free, known := pl.view.MemoryFree[node]
	return known && p.Mode != ModeRestart && p.HugePages == HugePages{} &&
		free-min(free, pl.promised[node].ordinary) < p.Memory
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
