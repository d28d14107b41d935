// Package guestdifferences lists the ways in which a protected guest behaves differently from an unprotected one. hamgr
// check, hamgr protect and the manual's page of differences are all made from Table.
package guestdifferences

import (
	"slices"

	"github.com/beevik/etree"
)

// Guest has the facts that decide which differences apply to a guest.
type Guest struct {
	Domain    *etree.Element // the root of the guest's live XML, or of its definition if it is off
	Hooks     bool           // the guest's host has libvirt hooks for QEMU
	Autostart bool
	Transient bool

	SteadyClock bool // it has a clock that keeps running during checkpoints
}

var (
	allModes     = []string{"buffer", "checkpoint", "restart"}
	checkpointed = []string{"buffer", "checkpoint"}
)

// Difference is one row of Table. Its texts start in lower case and have no final period, like other messages.
type Difference struct {
	Code   string   // identifies the row in the API and in the manual
	Modes  []string // the protection modes that it applies to
	Guests string   // describes the guests that it applies to; empty if it applies to all
	Effect string
	Advice string // may be empty
	// Warning means that the owner should act on the advice. hamgr protect prints only such differences.
	Warning bool

	applies func(Guest) bool // nil if Guests is empty
}

// Of returns the differences that apply to a guest in any mode.
func Of(g Guest) []Difference {
	return slices.DeleteFunc(slices.Clone(Table), func(d Difference) bool { return d.applies != nil && !d.applies(g) })
}
