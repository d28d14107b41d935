package core

import (
	"cmp"
	"time"
)

// CopyRole says whether a guest has ever run from a copy of its disks.
type CopyRole string

// The roles that a copy of the disks can have.
const (
	RolePrimary CopyRole = "primary" // the guest runs or has run from it
	RoleReplica CopyRole = "replica" // the guest has never run from it
)

// CopyState says whether a copy of a guest's disks can be booted, and what it may lack.
type CopyState string

// The states. Only an up-to-date copy is booted automatically. An outdated or unclean one needs an operator's command,
// and the others are never booted.
const (
	CopyInconsistent CopyState = "inconsistent" // the initial copy or a resync is unfinished
	CopyUpToDate     CopyState = "up-to-date"   // it has every acknowledged write
	CopyOutdated     CopyState = "outdated"     // an exact image of an earlier commit
	CopyUnclean      CopyState = "unclean"      // the last flush and any subset of later writes; not crash-consistent
	CopyFailed       CopyState = "failed"       // a write or flush has failed
	CopyUnknown      CopyState = "unknown"      // its metadata cannot be read, or its host cannot be asked
)

// Position is the point in a guest's history at which a copy was last written. The epoch is 0 if it is not known.
type Position struct {
	Generation uint64 `json:"generation"`
	Epoch      uint64 `json:"epoch,omitempty"`
}

// DiskCopy is one set of a guest's disks on one host.
type DiskCopy struct {
	Host     string    `json:"host"`
	Role     CopyRole  `json:"role"`
	State    CopyState `json:"state"`
	Position Position  `json:"position"`
	// Diverged means that the copy is not on the guest's current timeline, and may have writes that no other copy has.
	Diverged bool `json:"diverged,omitempty"`
	// FlushedAt is the time before which every acknowledged write is on the copy's device. Clocks differ between
	// hosts, so it is never used to order copies.
	FlushedAt time.Time `json:"flushed_at,omitzero"`
}

// Compare orders two copies of one timeline from old to new. Within a generation a primary copy is newer than any
// replica.
func (c DiskCopy) Compare(other DiskCopy) int {
	rank := map[CopyRole]int{RolePrimary: 1}
	return cmp.Or(
		cmp.Compare(c.Position.Generation, other.Position.Generation),
		cmp.Compare(rank[c.Role], rank[other.Role]),
		cmp.Compare(c.Position.Epoch, other.Position.Epoch),
	)
}

// DiskCopies returns the copies of a guest's disks that the cluster knows of, also after its protection has ended. It
// is derived from the state alone. Hosts can have further copies, and know the exact positions of their replicas.
func (s State) DiskCopies(name, uuid string) []DiskCopy {
	if p := s.Protections[name]; p.UUID == uuid && uuid != "" {
		return p.DiskCopies()
	}
	e := s.Ended[name]
	if e.UUID != uuid || uuid == "" {
		return nil
	}
	last := DiskCopy{Host: e.Primary, Role: RolePrimary, State: CopyUpToDate}
	last.Position.Generation = e.Generation
	if e.Lost {
		last.State = CopyUnknown
	}
	return []DiskCopy{last}
}

// DiskCopies returns the copies that the protection's fields refer to, one for each host, the primary's first.
func (p Protection) DiskCopies() []DiskCopy {
	var copies []DiskCopy
	seen := map[string]bool{"": true}
	add := func(c DiskCopy) {
		if !seen[c.Host] {
			seen[c.Host] = true
			givenUp := c.Host == p.Newest && c.Host != p.Primary && c.Host != p.Backup
			c.Diverged = c.Diverged || givenUp
			copies = append(copies, c)
		}
	}
	now := Position{Generation: p.Generation}

	primary := DiskCopy{Host: p.Primary, Role: RolePrimary, State: CopyUpToDate, Position: now}
	// The guest may never have run there, or the disks may be gone, or may not survive a power cut.
	if p.Phase == Recovering || p.Phase == Lost || p.HasUnflushedDisks() {
		primary.State = CopyUnknown
	}
	add(primary)

	for _, host := range p.Diverged {
		add(DiskCopy{Host: host, Role: RolePrimary, State: CopyOutdated, Diverged: true})
	}

	backup := DiskCopy{Host: p.Backup, Role: RoleReplica, State: CopyUpToDate, Position: now}
	if p.Phase != Protected {
		backup.State = CopyInconsistent
	}
	add(backup)

	previous := Position{Generation: max(p.Generation, 1) - 1}
	add(DiskCopy{Host: p.Former, Role: RolePrimary, State: CopyOutdated, Position: previous})
	add(p.Spare.diskCopy())
	add(DiskCopy{Host: p.Keeper, Role: RoleReplica, State: CopyOutdated})
	add(DiskCopy{Host: p.Newest, Role: RolePrimary, State: CopyOutdated})
	return copies
}

func (r Spare) diskCopy() DiskCopy {
	c := DiskCopy{Host: r.Node, Role: RoleReplica, State: CopyOutdated}
	if r.Ran {
		c.Role = RolePrimary
	}
	if r.durable() {
		c.FlushedAt = r.Of
	}
	switch {
	case r.Unclean:
		c.State, c.FlushedAt = CopyUnclean, r.Of
	case !r.stale():
		c.State = CopyUpToDate
	}
	return c
}

// CopyDiverged reports whether a host's copy, in the directory of a generation, is off the guest's current timeline. A
// high generation alone proves nothing, because somebody may have started the guest from old disks. A copy of a guest
// that the cluster does not know is on no known timeline, and counts as diverged.
func (s State) CopyDiverged(name, uuid, host string, generation uint64) bool {
	p, e := s.Protections[name], s.Ended[name]
	switch {
	case s.Inherits(host, uuid, generation):
		return true
	case p.UUID == uuid && p.DisksSince > 0:
		return generation < p.DisksSince
	case p.UUID == uuid: // protected by a version that recorded no timelines
		lostHere := e.Lost && e.UUID == uuid && e.Primary == host
		return p.Newest == host || lostHere
	case e.UUID == uuid:
		return generation < e.DisksSince
	}
	return true
}

// LastGeneration returns the highest generation that the cluster has issued for a guest, or 0 if it does not know it.
func (s State) LastGeneration(name, uuid string) uint64 {
	if p := s.Protections[name]; p.UUID == uuid {
		return p.Generation
	}
	if e := s.Ended[name]; e.UUID == uuid {
		return e.Generation
	}
	return 0
}

// OriginsOf returns the original images of a guest that is protected or once was.
func (s State) OriginsOf(name string) map[string]Origin {
	if p, protected := s.Protections[name]; protected {
		return p.Origins
	}
	return s.Ended[name].Origins
}
