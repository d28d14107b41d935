package main

import "github.com/hamgr/hamgr/hamgr/core"

// way is the mode in which a guest is protected, if it is.
type way string

const (
	unprotected way = "unprotected"
	buffer          = way(core.Buffer)
	restart         = way(core.ModeRestart)
)

// variant is one way to run the guest.
type variant struct {
	name  string
	mode  way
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
