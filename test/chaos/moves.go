package main

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// checkMoves records a violation for each move that no failed part explains, and for each return to a host that the
// guest has left in the same run. In runs with other kinds of faults, checkAvailability decides whether it may move.
func (f *fate) checkMoves(faults []done, from time.Time) {
	if !onlyParts(faults) {
		return
	}

	visited := []string{standingAt(f.story, from).Primary}
	for _, s := range f.story {
		host := visited[len(visited)-1]
		watched := s.Time.After(from) && !s.Time.After(f.watchedUntil)
		if !watched || s.Phase == core.Recovering || s.Primary == host {
			continue
		}

		failed := f.failedParts(faults, host, s.Time)
		switch {
		case len(failed) == 0:
			f.disturbed("it moved from %s to %s without a fault on %[1]s", host, s.Primary)
		case slices.Contains(visited, s.Primary) && !slices.Contains(failed, catalogue.PartDisks):
			f.disturbed("it moved back and forth: %v", append(visited, s.Primary))
		}
		visited = append(visited, s.Primary)
	}
}

// failedParts returns the parts that have given the guest a reason to leave a host by a time. A fault that has ended
// still counts, because a move that has begun is completed.
func (f *fate) failedParts(faults []done, host string, by time.Time) (parts []string) {
	for _, d := range faults {
		if d.hits(f.Guest, host) && d.From.Before(by) && d.fault.Port != catalogue.PortsAllDown {
			parts = append(parts, d.fault.Part)
		}
	}
	return parts
}
