package main

import "github.com/hamgr/hamgr/hamgr/core"

// protectionMode is the mode in which a guest is protected, if it is.
type protectionMode string

const (
	unprotected protectionMode = "unprotected"
	buffer                     = protectionMode(core.Buffer)
	restart                    = protectionMode(core.ModeRestart)
)

// variant is one way to run the guest.
type variant struct {
	name  string
	mode  protectionMode
	extra bool // The variant is measured only in rounds with the extra workloads.
}

var (
	bare       = variant{name: "unprotected", mode: unprotected}
	current    = variant{name: "current", mode: buffer}
	released   = variant{name: "release", mode: buffer} // the only variant that does not run the current source
	control    = variant{name: "control", mode: buffer} // differs from current only by noise
	restarting = variant{name: "restart", mode: restart, extra: true}
	variants   = []variant{bare, current, released, control, restarting}
)
