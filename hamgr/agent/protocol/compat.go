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
	return c.State != "" && MayDelete(c, s.DiskCopies(c.Domain, c.UUID))
}
