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
	name   string
	mode   way
	commit *string // The hosts run this commit instead of the current source.
	extra  bool    // The variant is measured only in rounds with the extra workloads.
}

var (
	bare       = variant{name: "unprotected", mode: unprotected}
	current    = variant{name: "current", mode: buffer}
	released   = variant{name: "release", mode: buffer, commit: against}
	baseline   = variant{name: "baseline", mode: buffer, commit: baselineCommit}
	restarting = variant{name: "restart", mode: restart, extra: true}
	variants   = []variant{bare, current, released, baseline, restarting}
)
