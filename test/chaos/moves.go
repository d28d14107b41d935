package main

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// checkMoves records a violation for each move that no failed part explains, and for each useless return to a host
// that the guest has left in the same run. In runs with other kinds of faults, checkAvailability decides
// whether it may move.
func (f *fate) checkMoves(faults []done, from time.Time) {
	if !onlyParts(faults) {
		return
	}

	visited := []string{standingAt(f.story, from).Primary}
	arrived := from
	for _, s := range f.story {
		host := visited[len(visited)-1]
		watched := s.Time.After(from) && !s.Time.After(f.watchedUntil)
		if !watched || s.Phase == core.Recovering || s.Primary == host {
			continue
		}

		failed := f.failedParts(faults, host, s.Time)
		helps := f.failsDuring(faults, host, period{arrived, s.Time}) && f.mayWork(faults, s.Primary, s.Time)
		switch {
		case len(failed) == 0:
			f.disturbed("it moved from %s to %s without a fault on %[1]s", host, s.Primary)
		case slices.Contains(visited, s.Primary) && !slices.Contains(failed, catalogue.PartDisks) && !helps:
			f.disturbed("it moved back and forth: %v", append(visited, s.Primary))
		}
		visited, arrived = append(visited, s.Primary), s.Time
	}
}

// failedParts returns the parts that have given the guest a reason to leave a host by a time. A fault that has ended
// still counts, because a move that has begun is completed.
func (f *fate) failedParts(faults []done, host string, by time.Time) (parts []string) {
	for _, d := range faults {
		wholeNetwork := d.fault.Port == catalogue.PortsAllDown || d.On == catalogue.All && d.fault.Part == catalogue.PartNetwork
		if d.hits(f.Guest, host) && d.From.Before(by) && !wholeNetwork {
			parts = append(parts, d.fault.Part)
		}
	}
	return parts
}

// failsDuring reports whether a part that the guest would use on the host had a fault at any time in a period.
func (f *fate) failsDuring(faults []done, host string, p period) bool {
	return slices.ContainsFunc(faults, func(d done) bool {
		return d.hits(f.Guest, host) && d.From.Before(p.until) && d.Until.After(p.from)
	})
}

// mayWork reports whether the host's parts can all have worked at a time. A flapping link does so now and then.
func (f *fate) mayWork(faults []done, host string, at time.Time) bool {
	steady := slices.DeleteFunc(slices.Clone(faults), func(d done) bool { return d.fault.Port == catalogue.PortFlapping })
	return !f.failsDuring(steady, host, period{at, at})
}
