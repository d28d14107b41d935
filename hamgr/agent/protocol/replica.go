package protocol

import (
	"math"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Replica names what a connection from a primary brings, or has brought.
type Replica struct {
	Domain, UUID string
	Generation   uint64
}

// Refusal is why a node does not take a replica.
type Refusal int

// The refusals.
const (
	Admitted Refusal = iota
	NotMine          // this node is not the backup of that guest
	Stale            // of a generation that is over
)

// Admit says whether node is to take replica r, by a state not older than the primary's.
func Admit(node string, s core.State, r Replica) Refusal {
	p, ok := s.Protections[r.Domain]
	if p.Phase == core.Off { // the last writes
		p.Backup = p.Keeper
	}
	switch {
	case !ok || p.Backup != node || p.UUID != r.UUID:
		return NotMine
	case p.Generation != r.Generation:
		return Stale
	}
	return Admitted
}

// TakesOver says that node is to restore the guest from replica r. If the node was out of reach when it was told, the
// guest may have been given up since.
func TakesOver(node string, p core.Protection, r Replica) bool {
	if p.Primary != node || p.UUID != r.UUID {
		return false
	}
	switch p.Generation {
	case r.Generation + 1:
		return p.Phase == core.Recovering
	case r.Generation + 2:
		return p.Phase == core.Lost
	case r.Generation + 3: // it is to be started without its memory
		return p.Phase == core.Recovering && p.ColdStart && !p.NotStarted
	}
	return false
}

// Disks is what a host has of a guest's disks.
type Disks int

// What they can be.
const (
	GuestsDisks    Disks = iota // the guest ran from them here
	GuestsOverlays              // likewise, and some lie over images that all hosts reach
	ReplicasDisks               // a whole copy
	HalfDisks                   // a copy that was not finished
)

// Copy is what a host has of a guest's disks in one directory.
type Copy struct {
	Domain, UUID string
	Generation   uint64
	Have         Disks
}

// For how long disks stay that no standby has.
const (
	Always = time.Duration(math.MaxInt64)
	// replicaStays is for a host that may be the backup again soon.
	replicaStays = time.Hour
	// unprotectedStays is for a guest that is not protected.
	unprotectedStays = 24 * time.Hour
)

// Superseded says that another host has, or had when the guest's protection ended, a whole copy of the disks with all that was written to this one. hamgr removes no
// other disks.
//
// A higher generation does not say so: it may be that of a guest which somebody has started from disks of long ago. While hamgr alone has started the guest, each of
// its copies has what the ones before had. DisksSince is the generation from which on that was so.
func Superseded(node string, c Copy, s core.State) bool {
	p, e := s.Protections[c.Domain], s.Ended[c.Domain]
	switch {
	case c.Have == HalfDisks: // nobody can use it
		return true
	case p.UUID == c.UUID && p.DisksSince > 0:
		return c.Generation >= p.DisksSince
	case p.UUID == c.UUID: // protected by an older hamgr
		return p.Newest != node && !LostHere(node, c.UUID, e)
	case e.UUID == c.UUID:
		return c.Generation >= e.DisksSince && !e.Lost && (e.Primary != node || c.Have == ReplicasDisks)
	}
	return false
}

// DisksStay is for how long node has these disks from now on, unless one of its domains uses them.
func DisksStay(node string, c Copy, s core.State) time.Duration {
	p, e := s.Protections[c.Domain], s.Ended[c.Domain]
	protected := p.UUID == c.UUID
	switch {
	case !Superseded(node, c, s):
		return Always
	case protected && (p.Primary == node || p.Backup == node): // or a session is about to begin
		return Always
	case c.Have == HalfDisks, protected && p.Phase == core.Protected: // two other hosts have newer ones
		return 0
	case protected: // there may be no other one
		return Always
	case c.Have == GuestsOverlays && e.Primary != node:
		return 0 // the images below are written to again, and do not fit any more
	case c.Have == ReplicasDisks && e.Primary != node && !e.Gone:
		return replicaStays // its host may have had a reason to be without a backup
	case c.Have != ReplicasDisks && e.Gone:
		return Always
	}
	return unprotectedStays
}

// LostHere says that a guest was lost on node, and its protection ended so: its newest disks are there.
func LostHere(node, uuid string, e core.Ended) bool {
	return e.Lost && e.UUID == uuid && e.Primary == node
}

// Released says that node had a guest when its protection ended. If the guest runs there, it is its own master.
func Released(node, domain, uuid string, s core.State) bool {
	_, protected := s.Protections[domain]
	ended := s.Ended[domain]
	return !protected && ended.UUID == uuid && ended.Primary == node
}

// Obsolete says that the cluster no longer wants replica r of node; ok is false when the
// guest is not protected any more.
func Obsolete(node string, r Replica, p core.Protection, ok bool) bool {
	if !ok || p.UUID != r.UUID {
		return true
	}
	if p.Primary == node && p.Generation == r.Generation+1 || TakesOver(node, p, r) {
		return false
	}
	return p.Generation > r.Generation
}
