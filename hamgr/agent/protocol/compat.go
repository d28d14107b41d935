package protocol

import (
	"github.com/hamgr/hamgr/hamgr/core"
)

// Disks is the kind of a host's copy of a guest's disks.
//
// Deprecated: Use the fields Role, State and Overlay of Copy.
type Disks int

// The kinds of copies.
//
// Deprecated: Use the fields Role, State and Overlay of Copy.
const (
	GuestsDisks    Disks = iota // the guest ran from them on this host
	GuestsOverlays              // like GuestsDisks, but some are overlays of images on shared storage
	ReplicasDisks               // a complete replica
	HalfDisks                   // an unfinished replica
)

// Superseded reports whether nothing would be lost with the copy that the given host has.
//
// Deprecated: Use MayDelete.
func Superseded(node string, c Copy, s core.State) bool {
	c.Host = node
	p, e := s.Protections[c.Domain], s.Ended[c.Domain]
	switch {
	case c.State != "":
		return MayDelete(c, s.DiskCopies(c.Domain, c.UUID))
	case c.Have == HalfDisks:
		return true
	case c.Generation == 0: // Nothing is known about the copy.
		return false
	case p.UUID == c.UUID && p.DisksSince > 0:
		return c.Generation >= p.DisksSince
	case p.UUID == c.UUID:
		return p.Newest != node && !LostHere(node, c.UUID, e)
	case e.UUID == c.UUID:
		return c.Generation >= e.DisksSince && !e.Lost && (e.Primary != node || c.Have == ReplicasDisks)
	}
	return false
}

// Standby is both ends of a replica's life in one value.
//
// Deprecated: Use Receiver and Restorer.
type Standby interface {
	Receiver
	Restorer
}

// Follow is a backup host's part in one session.
//
// Deprecated: Use Receive.
func Follow(node string, r Replica, s Standby) (refused Refusal, err error) {
	return Receive(node, r, s)
}

// TakeOver restores a guest on its new primary.
//
// Deprecated: Use Restore.
func TakeOver(o core.Protection, s Standby) core.Command { return Restore(o, s) }
