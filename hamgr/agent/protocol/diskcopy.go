package protocol

import (
	"math"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Copy is a copy of a guest's disks that hamgr has created in a directory on this host.
type Copy struct {
	core.DiskCopy
	Domain, UUID string

	Dir string
	// DirGeneration is the name of the directory. It can be higher than the position, because a directory is renamed
	// before a resync.
	DirGeneration uint64
	// Overlay means that some of the disks are overlays of images on shared storage.
	Overlay bool
	// Problem explains the states failed, unknown and inconsistent. It is empty during an initial copy.
	Problem string

	// Deprecated: Use Position. Only Superseded reads Generation, and only if State is empty.
	Generation uint64
	// Deprecated: Use Role, State and Overlay. Only Superseded reads Have, and only if State is empty.
	Have Disks
}

// Unfinished reports whether the copy has never had a commit. Other inconsistent copies can still be resumed.
func (c Copy) Unfinished() bool { return c.State == core.CopyInconsistent && c.Position.Epoch == 0 }

// Usable reports whether a guest could be started from a copy in this state.
func Usable(state core.CopyState) bool {
	return state == core.CopyUpToDate || state == core.CopyOutdated || state == core.CopyUnclean
}

// Newest returns the usable copy with the highest position on the current timeline. It returns false if there is none.
// Diverged copies are not ordered; an operator chooses among them.
func Newest(copies []Copy) (Copy, bool) {
	candidates := slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool { return c.Diverged || !Usable(c.State) })
	if len(candidates) == 0 {
		return Copy{}, false
	}
	return slices.MaxFunc(candidates, func(a, b Copy) int { return a.Compare(b.DiskCopy) }), true
}

// MayDelete reports whether a copy holds nothing that would be lost with it: it is unfinished, or one of the known
// copies is a newer, flushed copy on the same timeline. Unknown and diverged copies therefore stay. The caller must
// also make sure that nothing uses the copy.
func MayDelete(c Copy, known []core.DiskCopy) bool {
	switch {
	case c.Unfinished():
		return true
	case c.State == core.CopyUnknown || c.Diverged:
		return false
	}
	return slices.ContainsFunc(known, func(other core.DiskCopy) bool { return supersedes(other, c.DiskCopy) })
}

func supersedes(newer, older core.DiskCopy) bool {
	if older.Role == core.RolePrimary && older.Host == newer.Host { // they may be the same copy
		return false
	}
	flushed := newer.Role == core.RolePrimary || !newer.FlushedAt.IsZero() // a guest flushes its own disks
	return newer.State == core.CopyUpToDate && flushed && !newer.Diverged && newer.Compare(older) > 0
}

// How long a copy is kept although it may be deleted.
const (
	Always = time.Duration(math.MaxInt64)
	// replicaStays is for a host that may be the backup host again soon.
	replicaStays = time.Hour
	// unprotectedStays is for a guest that is not protected.
	unprotectedStays = 24 * time.Hour
)

// DisksStay returns how long a host keeps a copy from now on. Retention only postpones what MayDelete allows.
func DisksStay(c Copy, s core.State) time.Duration {
	p, e := s.Protections[c.Domain], s.Ended[c.Domain]
	protected, replica := p.UUID == c.UUID, c.Role == core.RoleReplica
	switch {
	case !MayDelete(c, s.DiskCopies(c.Domain, c.UUID)):
		return Always
	case protected && (p.Primary == c.Host || p.Backup == c.Host): // a session may be about to use it
		return Always
	case c.Unfinished() && protected && p.Phase != core.Protected: // the next attempt can continue it
		return replicaStays
	case protected && p.Seed.Host == c.Host && c.State == core.CopyInconsistent: // the seed
		return Always
	case protected && s.Nodes[p.Primary].Drained && c.State == core.CopyInconsistent: // the next seed can continue it
		return replicaStays
	case c.Unfinished(), protected && p.Phase == core.Protected: // two other hosts have newer copies
		return 0
	case protected: // it may be the only second copy
		return Always
	case !replica && c.Overlay && e.Primary != c.Host: // its backing images are being written to again
		return 0
	case replica && e.Primary != c.Host && !e.Gone:
		return replicaStays
	case !replica && e.Gone:
		return Always
	}
	return unprotectedStays
}
