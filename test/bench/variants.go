package main

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// protectionMode is the mode in which a guest is protected, if it is.
type protectionMode string

const (
	unprotected protectionMode = "unprotected"
	buffer                     = protectionMode(core.Buffer)
	restart                    = protectionMode(core.ModeRestart)
)

// variant is one way to run the guest.
type variant struct {
	name      string
	mode      protectionMode
	options   string // for virt-install
	tune      string // a script that changes the definition of the guest $1
	moreDisks int
	database  string // for an application, the name of the variant to which it sends queries
}

const (
	tuneWithHamgr   = "hamgr tune $1 --yes"
	fourDisksSuffix = "-4"
)

var (
	bare       = variant{name: "unprotected", mode: unprotected, tune: tuneWithHamgr}
	untuned    = variant{name: "untuned", mode: buffer}
	current    = variant{name: "current", mode: buffer, tune: tuneWithHamgr}
	lean       = variant{name: "lean", mode: buffer, tune: tuneWithHamgr, options: leanOptions}
	control    = variant{name: "control", mode: buffer, tune: tuneWithHamgr} // differs from current only by noise
	restarting = variant{name: "restart", mode: restart, tune: tuneWithHamgr}
	// released is the only variant that does not run the current source.
	released = variant{name: "release", mode: buffer, tune: tuneAsKVM("$1")}

	untunedFourDisks, tunedFourDisks = untuned.withFourDisks(), current.withFourDisks()

	// variants has the order of the turns, in which those that are compared most closely are neighbours.
	variants = []variant{lean, released, current, control, untuned, restarting, bare, untunedFourDisks, tunedFourDisks}
)

func (v variant) withFourDisks() variant {
	v.name, v.moreDisks = v.name+fourDisksSuffix, 3
	return v
}

// application returns the second guest of a variant, for pairWorkload.
func (v variant) application() variant {
	v.name, v.database = v.name+"-app", v.name
	return v
}

// column returns the name under which the variant is selected, and shown in the table.
func (v variant) column() string { return strings.TrimSuffix(v.name, fourDisksSuffix) }
