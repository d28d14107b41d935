package protocol

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A definition is a guest's persistent XML in libvirt. After failovers and moves, several hosts have one for the same
// guest. This file decides which of them to keep.

// Definition is the action that a host takes on its libvirt definition of a guest.
type Definition int

// The actions.
const (
	LeaveIt  Definition = iota // do nothing
	NoteIt                     // the guest is protected and runs here; record the state of its definition
	ItsUsers                   // the guest stays here unprotected, so the definition now belongs to the user
	RemoveIt                   // the guest is protected on other hosts
	AskOwner                   // the guest is unprotected on another host; remove it if that host responds
)

// DefinitionOf decides what a node does with its definition of a guest, and returns the node that owns the guest. It
// identifies the guest by UUID, because a guest can be renamed while it is off. made is true if hamgr created the
// definition.
//
// A user's definition is kept while the guest is protected. The disks that it names spare a full sync to a former
// primary, and may be all that is left after a double failure. Definitions are also kept if the guest was lost or has a
// second copy, because nobody knows which one will be needed.
func DefinitionOf(node, uuid string, made bool, s core.State) (do Definition, owner string) {
	for _, p := range s.Protections {
		involved := append([]string{p.Primary, p.Backup, p.Former, p.Newest}, p.Diverged...)
		switch {
		case p.UUID != uuid:
		case p.Primary == node && (p.Phase == core.Solo || p.Phase == core.Syncing || p.Phase == core.Protected):
			return NoteIt, node
		case made && p.Phase == core.Protected && !slices.Contains(involved, node):
			return RemoveIt, p.Primary
		default:
			return LeaveIt, p.Primary
		}
	}
	switch _, last := s.LastEnded(uuid); {
	case last.UUID == "":
		return LeaveIt, ""
	case last.Primary == node:
		return ItsUsers, node
	case last.Lost || slices.Contains(last.Copies, node) || slices.Contains(last.Diverged, node):
		return LeaveIt, last.Primary
	default:
		return AskOwner, last.Primary
	}
}
