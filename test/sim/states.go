package sim

import (
	"reflect"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// These checks follow every command.
const (
	IllegalState = "illegal-state" // the state obeys the rules in core/invariants.go
	Repeated     = "repeated"      // a command that is sent again after a lost answer changes nothing
)

// checkState examines the result of a command that has been applied.
func (w *World) checkState(now *state) {
	kind := now.order.Kind
	w.stats.Commands[kind]++
	if err := now.s.CheckInvariants(); err != nil {
		w.harmed(IllegalState, "after %s: %v", kind, err)
	}

	again := now.s
	c, err := again.Proposal(now.order.Command)
	if err != nil || core.Apply(&again, again.Index, c) != nil {
		return
	}
	again.Events = now.s.Events // The log may mention both attempts.
	if !reflect.DeepEqual(again, now.s) {
		w.harmed(Repeated, "a second %s changes the state from %+v to %+v", kind, now.s, again)
	}
}

// Unreached returns the kinds of commands that were never applied.
func (s *Stats) Unreached() []core.Kind {
	return slices.DeleteFunc(core.Kinds(), func(k core.Kind) bool { return s.Commands[k] > 0 })
}
