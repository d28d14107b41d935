package guestxml

import (
	"slices"

	"libvirt.org/go/libvirtxml"
)

// TunedSpace is the XML namespace of the metadata that records how a guest was tuned.
//
// Deprecated: Only this package reads and writes that metadata.
const TunedSpace = tunedSpace

// Incoming has the arguments that make QEMU wait for an incoming migration.
//
// Deprecated: hamgr edits definitions as a Tree, which preserves unknown elements.
var Incoming = []libvirtxml.DomainQEMUCommandlineArg{{Value: incoming[0]}, {Value: incoming[1]}}

// RemoveIncoming removes Incoming from the end of a definition's QEMU arguments.
//
// Deprecated: hamgr edits definitions as a Tree, which preserves unknown elements.
func RemoveIncoming(d *libvirtxml.Domain) {
	c := d.QEMUCommandline
	if c == nil || !slices.Equal(c.Args[max(len(c.Args)-len(Incoming), 0):], Incoming) {
		return
	}
	c.Args = c.Args[:len(c.Args)-len(Incoming)]
	if len(c.Args)+len(c.Envs) == 0 {
		d.QEMUCommandline = nil
	}
}
