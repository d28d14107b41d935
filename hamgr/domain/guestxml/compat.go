package guestxml

import (
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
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

// Problems returns the result of Check for checkpoints as texts.
func Problems(d *libvirtxml.Domain) []string { return Check(d, core.Buffer).Texts() }

// BootProblems returns the result of Check for mode restart as texts.
func BootProblems(d *libvirtxml.Domain) []string { return Check(d, core.ModeRestart).Texts() }

// AdmissionProblems returns the result of CheckNew for checkpoints as texts.
func AdmissionProblems(text string, d *libvirtxml.Domain) []string {
	return CheckNew(text, d, core.Buffer).Texts()
}

// BootAdmissionProblems returns the result of CheckNew for mode restart as texts. It never returns nil.
func BootAdmissionProblems(text string, d *libvirtxml.Domain) []string {
	return append([]string{}, CheckNew(text, d, core.ModeRestart).Texts()...)
}

// DiskProblems returns the part of Problems that is about disks.
func DiskProblems(d *libvirtxml.Domain) []string { return run(d, checkDisks).Texts() }

// VSockProblems returns the part of AdmissionProblems that is about a vsock device.
func VSockProblems(d *libvirtxml.Domain) []string { return run(d, checkVSock).Texts() }

// CardProblems returns the result of CheckCards as texts.
func CardProblems(d *libvirtxml.Domain, classOf func(address string) string) (list []string) {
	return CheckCards(d, classOf).Texts()
}

// Unheld returns the result of UnbufferedPorts as texts.
func Unheld(d *libvirtxml.Domain) (list []string) { return UnbufferedPorts(d).Texts() }
