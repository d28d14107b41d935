package main

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/commit/load"
)

// stranded judges the departures of a run. It reports whether a guest was left on a dead disk, which ends the run.
func (w *world) stranded(v *verdict) (bool, error) {
	events, err := w.Traces()
	if err != nil || len(v.Departures) == 0 {
		return false, err
	}
	for _, f := range v.Guests {
		f.story = story(events, f.Guest)
		f.checkDeparture(v.Departures, v.Faults)
	}
	return v.needsNewLab(), nil
}

// departure returns what the run's only fault has required of the guest, and when that happened in time, or zero.
func (f *fate) departure(list []departure, faults []done) (d departure, left time.Time, required bool) {
	i := slices.IndexFunc(list, func(d departure) bool { return d.Guest == f.Guest })
	if i < 0 || faults[0].Missed != "" || faults[0].Host != list[i].Host {
		return d, left, false
	}
	d, from := list[i], faults[0].From
	if standingAt(f.story, from).Phase != core.Protected { // A busy machine can cost it its replica at any moment.
		return d, left, false
	}

	for _, s := range f.story {
		if s.Time.After(from) && s.Time.Sub(from) <= d.Within.Duration && d.doneIn(s) {
			return d, s.Time, true
		}
	}
	return d, left, true
}

// checkDeparture records a violation if the guest or its replica has stayed on a failed part for too long.
func (f *fate) checkDeparture(list []departure, faults []done) {
	d, left, required := f.departure(list, faults)
	if !required || !left.IsZero() {
		return
	}
	record := f.disturbed
	if d.Role == primary && faults[0].fault.Part == catalogue.PartDisks {
		record = f.broken
	}
	record("%s stayed its %s for %v after %s, although a healthy host was ready",
		d.Host, d.Role, d.Within, faults[0].Fault)
}

// checkReachable records a violation if a guest has left in time, but has not responded by the same deadline.
func (f *fate) checkReachable(list []departure, faults []done) {
	d, left, _ := f.departure(list, faults)
	if left.IsZero() || d.Role != primary || f.Booted {
		return
	}
	deadline := faults[0].From.Add(d.Within.Duration)
	inTime := func(x load.Exchange) bool { return x.Err == nil && x.Got.After(left) && !x.Got.After(deadline) }
	if !slices.ContainsFunc(f.asks, inTime) {
		f.disturbed("it left %s, but did not respond within %v of %s", d.Host, d.Within, faults[0].Fault)
	}
}
