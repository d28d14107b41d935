package core

import "fmt"

// This file decides whether a guest fits on a host. Drains, moves, balancing and N+1 capacity all use it.
// capacitymemory.go adds up the memory, and capacitydisks.go the disk space.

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
