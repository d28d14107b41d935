package core

import "slices"

// Level 6 had hosts register their copies of disks, so that the cluster could tell which ones an earlier cluster had
// made. Each copy now records that itself (package diskstore). Command.Inventory and Command.SkipTo are no longer
// proposed, and this file remains for the logs and snapshots that contain them.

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
