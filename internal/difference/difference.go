// Package difference lists the ways in which a protected guest behaves differently from an unprotected one. hamgr check,
// hamgr protect and the manual's page of differences are all made from Table.
package difference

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

// has returns a condition that holds if the guest's XML has an element at one of the paths.
func has(paths ...string) func(Guest) bool {
	return func(g Guest) bool {
		return slices.ContainsFunc(paths, func(path string) bool { return g.Domain.FindElement(path) != nil })
	}
}

// lacksAgent reports whether the guest has no channel for the guest agent, or has not opened it. A guest that is off
// gets the benefit of the doubt, because its channel has no state.
func lacksAgent(g Guest) bool {
	channel := g.Domain.FindElement("devices/channel/target[@name='org.qemu.guest_agent.0']")
	return channel == nil || channel.SelectAttrValue("state", "") == "disconnected"
}

func hasWritableDisk(g Guest) bool {
	return slices.ContainsFunc(g.Domain.FindElements("devices/disk[@device='disk']"), func(disk *etree.Element) bool {
		return disk.SelectElement("readonly") == nil
	})
}

func usesKVM(g Guest) bool { return g.Domain.SelectAttrValue("type", "") == "kvm" }

// hasFixedEndpoint reports whether the owner has chosen a port, a socket or a device of the host for a display or a
// character device. The sockets of channels are not counted, because libvirt's own also have a path.
var hasFixedEndpoint = has("devices/graphics[@autoport='no']", "devices/*[@type='tcp']", "devices/*[@type='udp']",
	"devices/*[@type='dev']", "devices/*[@type='pipe']", "devices/serial[@type='unix']")
