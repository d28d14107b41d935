package protocol

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Definition is what a host does about the definition that its libvirt has of a guest.
type Definition int

// What it can be.
const (
	LeaveIt  Definition = iota
	NoteIt              // the guest is protected and runs here: note whether the definition says what it is
	ItsUsers            // the guest stays here without hamgr: so does its definition
	RemoveIt            // the guest is elsewhere, and is protected there
	AskOwner            // the guest has stayed elsewhere: remove it if the owner answers
)

// DefinitionOf goes by the UUID, as a guest that is off can get another name. made: hamgr has made the definition. owner is the node that has the
// guest.
//
// While a guest is protected, what its user has defined stays: the disks that it names save a copy of all (a host that had the guest before), and
// two failures at once would leave nothing else. Where a guest was lost, or has a second copy, nobody knows which definition is needed.
func DefinitionOf(node, uuid string, made bool, s core.State) (do Definition, owner string) {
	for _, p := range s.Protections {
		switch {
		case p.UUID != uuid:
		case p.Primary == node && (p.Phase == core.Solo || p.Phase == core.Syncing || p.Phase == core.Protected):
			return NoteIt, node
		case made && p.Phase == core.Protected && !slices.Contains(append([]string{p.Primary, p.Backup, p.Former, p.Newest}, p.Diverged...), node):
			return RemoveIt, p.Primary
		default:
			return LeaveIt, p.Primary
		}
	}
	var last core.Ended
	for _, e := range s.Ended {
		if e.UUID == uuid && e.Generation >= last.Generation {
			last = e
		}
	}
	switch {
	case last.UUID == "":
		return LeaveIt, ""
	case last.Primary == node:
		return ItsUsers, node
	case last.Lost || slices.Contains(last.Copies, node) || slices.Contains(last.Diverged, node):
		return LeaveIt, last.Primary
	}
	return AskOwner, last.Primary
}
