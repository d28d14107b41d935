package main

import (
	"slices"
	"strings"
)

// These are the only accepted reasons for omitting a check. Any other reason fails the run.
const (
	clockWasSet    = "frames: a clock was set"
	ledgerWasReset = "answers: the guest was rebooted, or failed over without output buffering"
	noSwap         = faultGap + "this machine cannot swap"
)

// faultGap begins the reasons that concern the injection of a fault. All checks are still made in such a run.
const faultGap = "faults: "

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

// requireFault marks a run as unjudged if a fault ended late, or none could be injected. It is normal for one of two
// faults to miss, because the other may have removed its target.
func (v *verdict) requireFault() {
	for _, d := range v.Faults {
		if d.Late != "" {
			v.Guests[0].Unjudged = append(v.Guests[0].Unjudged, faultGap+d.Fault+" ended late: "+d.Late)
		}
	}
	if slices.ContainsFunc(v.Faults, func(d done) bool { return d.Missed == "" }) {
		return
	}
	for _, d := range v.Faults {
		reason := faultGap + d.Fault + " was not injected: " + d.Missed
		if d.Fault == swappedOut && strings.Contains(d.Missed, "has no swap") {
			reason = noSwap
		}
		v.Guests[0].Unjudged = append(v.Guests[0].Unjudged, reason)
	}
}
