package main

import (
	"slices"
	"strings"
)

// These are the only accepted reasons for omitting a check. Any other reason fails the run.
const (
	clockWasSet    = "frames: a clock was set"
	ledgerWasReset = "answers: the guest was rebooted, or failed over without output buffering"
	noSwap         = "faults: this machine cannot swap"
)

var acceptedGaps = []string{clockWasSet, ledgerWasReset, noSwap}

// unexpectedGap returns the first reason for omitting a check that is not accepted, or "" if there is none.
func (f *fate) unexpectedGap() string {
	for _, reason := range f.Unjudged {
		if !slices.Contains(acceptedGaps, reason) {
			return reason
		}
	}
	return ""
}

// requireFault marks a run as unjudged if none of its faults could be injected. It is normal for one of two faults to
// miss, because the other may have removed its target.
func (v *verdict) requireFault() {
	if slices.ContainsFunc(v.Faults, func(d done) bool { return d.Missed == "" }) {
		return
	}
	for _, d := range v.Faults {
		reason := "faults: " + d.Fault + " was not injected: " + d.Missed
		if d.Fault == swappedOut && strings.Contains(d.Missed, "has no swap") {
			reason = noSwap
		}
		v.Guests[0].Unjudged = append(v.Guests[0].Unjudged, reason)
	}
}
