package core

import "slices"

// A copy of a guest's disks is named after the generation in which it was made, and copies are ordered by that number.
// Disks outlive the cluster state, however: replacing the CA creates a new cluster, which knows none of the earlier
// generations. The number of a copy is therefore trusted only if this cluster can have issued it.
//
// Each host lists its copies when it registers, before it uses or deletes any of them. Those that the cluster cannot
// account for are inherited. They count as diverged whatever their numbers are, and the guest's generation skips past
// them before its next replica is made.

// Inventory lists copies of disks on one host: for each guest's UUID, the generations of their directories.
type Inventory map[string][]uint64

// Inherits reports whether a host's copy, in the directory of a generation, comes from outside this cluster's history.
func (s State) Inherits(host, uuid string, generation uint64) bool {
	return slices.Contains(s.Inherited[host][uuid], generation)
}

// inherit records the copies of a registering host that the cluster cannot account for.
func inherit(s *State, host string, copies Inventory) {
	for uuid, generations := range copies {
		issued := s.issuedTo(host, uuid)
		for _, generation := range generations {
			if generation > issued && generation < MaxGeneration && !s.Inherits(host, uuid, generation) {
				list := append(slices.Clone(s.Inherited[host][uuid]), generation)
				s.Inherited = with(s.Inherited, host, with(s.Inherited[host], uuid, list))
			}
		}
	}
}

// issuedTo returns the highest generation in which this cluster can have put a copy of a guest on a host. A host that
// is not a member has received none, unless the cluster still refers to its copy from before its removal.
func (s State) issuedTo(host, uuid string) (generation uint64) {
	_, member := s.Nodes[host]
	onHost := func(c DiskCopy) bool { return c.Host == host }
	for _, p := range s.Protections {
		if p.UUID == uuid && (member || slices.ContainsFunc(p.DiskCopies(), onHost)) {
			generation = max(generation, p.Generation)
		}
	}
	for _, e := range s.Ended {
		if e.UUID == uuid && (member || e.Primary == host) {
			generation = max(generation, e.Generation)
		}
	}
	return generation
}

// WithInheritance returns a command as the leader proposes it. An assignment skips the generations of inherited copies.
// In a cluster with older nodes, a registration loses its inventory instead, and only raises GenerationFloor.
func (s State) WithInheritance(c Command) Command {
	if c.Kind == RegisterNode && c.Node != nil {
		s.Nodes = with(s.Nodes, c.Node.Name, *c.Node)
	}
	if s.Level() < Since["Command.inventory"] {
		c.Inventory = nil
	} else if c.Kind == Assign {
		for _, copies := range s.Inherited {
			for _, generation := range copies[s.Protections[c.Domain].UUID] {
				if generation > c.Generation {
					c.SkipTo = max(c.SkipTo, generation+1)
				}
			}
		}
	}
	return c
}
