package protocol

import (
	"cmp"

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
	if p.Phase == core.Off { // a transfer, or the last writes
		p.Backup = cmp.Or(p.Transfer.Host, p.Keeper)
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
		return p.Recovery().BootsDefinition() && !p.NotStarted
	}
	return false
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
