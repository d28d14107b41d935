package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// PartRecord is the last report about a part, with what the cluster remembers of its failures.
type PartRecord struct {
	Part
	Since time.Time `json:"since"` // when its health last changed, by the leader's clock

	Recovered time.Time `json:"recovered,omitzero"`  // when its last failure ended
	Relapses  int       `json:"relapses,omitempty"`  // how many failures in a row have come soon after a recovery
	Disrupted []string  `json:"disrupted,omitempty"` // the guests that were using it during those failures

	// Cleared is when an operator last asked the host to forget its verdict and to examine the part again.
	Cleared time.Time `json:"cleared,omitzero"`
}

// partsKept bounds the number of parts of one host. Each logical volume of a guest is a part.
const partsKept = 4096

// notePart stores a report. It records an event only if a fault begins, changes or ends.
func notePart(s *State, c Command) (Event, bool, error) {
	if c.Node == nil || c.Part == nil || c.Part.Name == "" {
		return Event{}, false, fmt.Errorf("%w: %s lacks the host or the part", ErrBadCommand, c.Kind)
	}
	host := c.Node.Name
	if _, known := s.Nodes[host]; !known {
		return Event{}, false, unknownNode(host)
	}

	parts := slices.Clone(s.Parts[host])
	i, known := slices.BinarySearchFunc(parts, *c.Part, PartRecord.Compare)
	if !known {
		parts = slices.Insert(parts, i, PartRecord{})
	}
	before, after := parts[i].Health, HealthUnknown
	if c.Kind == PartRemoved {
		parts = slices.Delete(parts, i, i+1)
	} else {
		parts[i].update(*c.Part, c.Time)
		after = parts[i].Health
	}
	if len(parts) > partsKept {
		return Event{}, false, fmt.Errorf("%w: %s reports more than %d parts", ErrBadCommand, host, partsKept)
	}

	s.Parts = with(s.Parts, host, parts)
	return Event{Node: host}, before != after && (before.Faulty() || after.Faulty()), nil
}

// update applies a report. A fault lasts until the part is seen to work, so an unknown condition does not end it.
func (r *PartRecord) update(report Part, now time.Time) {
	if report.Health == HealthUnknown && r.Health.Faulty() {
		report.Health, report.Cause, report.Confined, report.Hung = r.Health, r.Cause, r.Confined, r.Hung
		report.Evidence = r.Evidence
		if r.Confined {
			report.Guests, report.Replicas = r.Guests, r.Replicas
		}
	}
	before := r.Part
	r.Part = report
	if before.Health != r.Health || before.harm() != r.harm() {
		r.Since = now
	}

	hadFailed, failed := before.harm() > unharmed, r.harm() > unharmed
	switch {
	case hadFailed && !failed:
		r.Recovered = now
	case hadFailed || !failed:
	case within(r.scaled(returnProbation), r.Recovered, now):
		r.Relapses++
	default:
		r.Relapses, r.Disrupted = 0, nil
	}
	if failed {
		r.Disrupted = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Disrupted, r.Guests))))
	}
}

// forgetParts drops the reports of a host that will send no more of them.
func (s *State) forgetParts(host string) {
	if _, known := s.Parts[host]; known {
		s.Parts = maps.Clone(s.Parts)
		delete(s.Parts, host)
	}
}

// cloneParts returns a deep copy of State.Parts.
func cloneParts(byHost map[string][]PartRecord) map[string][]PartRecord {
	byHost = maps.Clone(byHost)
	for host, parts := range byHost {
		parts = slices.Clone(parts)
		for i := range parts {
			r := &parts[i]
			r.Pools, r.Guests = slices.Clone(r.Pools), slices.Clone(r.Guests)
			r.Replicas, r.Disrupted = slices.Clone(r.Replicas), slices.Clone(r.Disrupted)
			r.Delayed, r.Harmed = slices.Clone(r.Delayed), slices.Clone(r.Harmed)
			r.Interrupted, r.Suspects = slices.Clone(r.Interrupted), slices.Clone(r.Suspects)
		}
		byHost[host] = parts
	}
	return byHost
}
