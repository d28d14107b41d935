package protocol

import (
	"math"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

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
