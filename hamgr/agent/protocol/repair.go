package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// A guest runs from its replica before its new host has stored a definition with the replica's disks. A power cut in
// between leaves the definition from an earlier stay on that host, or none. This file decides whether to complete the
// interrupted step.

// Takeover describes the definition of a guest that is off, on the host whose promoted copy has its newest disks.
type Takeover struct {
	Defined    bool // libvirt has a definition
	UsesCopy   bool // the definition refers to the promoted copy
	SeenOnCopy bool // the guest has been seen on this host since the takeover
	Described  bool // the copy still has the guest's definition from its previous host
	Unedited   bool // the definition is as hamgr recorded it when the guest last ran here
	// Unfinished means that a boot or a repair has defined the guest, but has not installed its firmware state.
	Unfinished bool
	// FormerImages means that for each disk of the copy, the definition has the image from an earlier stay on this
	// host.
	FormerImages bool
}

// Repair is a change to an outdated definition.
type Repair int

// The repairs.
const (
	RepairNothing Repair = iota
	RepairDisks          // point the disks at the promoted copy, and keep all other settings
	RepairAll            // define the guest as its previous host did, with the disks of the promoted copy
)

// RepairOf decides how a guest's primary repairs its definition. It never undoes a user's change: an edited definition
// keeps its settings, and one whose disks were edited is left alone. So is that of a guest that has run since.
func RepairOf(p core.Protection, t Takeover) Repair {
	if !t.Defined { // A user ends the protection of a guest that is off by undefining it.
		if t.Described && (p.Phase == core.Lost || p.Phase == core.Recovering) {
			return RepairAll
		}
		return RepairNothing
	}

	switch {
	case t.UsesCopy && t.Unfinished && !t.SeenOnCopy:
		return RepairDisks
	case t.UsesCopy || t.SeenOnCopy:
		return RepairNothing
	case t.Unedited && t.Described:
		return RepairAll
	case t.FormerImages:
		return RepairDisks
	}
	return RepairNothing
}
