package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A host can fail in part, and keep sending heartbeats. Each host therefore reports the health of its parts. This file
// stores those reports, fitness.go says what they mean for a guest, and rescue.go acts on them.

// PartKind says what a part of a host is used for.
type PartKind string

// The kinds of parts.
const (
	StoragePart PartKind = "storage" // a file system or volume for guests' disks
	StatePart   PartKind = "state"   // the disk with hamgr's own state
	NetworkPart PartKind = "network" // the connection to one of the guests' networks
)

// Health is the condition of a part.
type Health string

// The conditions of a part. Guests leave only parts that have failed.
const (
	HealthUnknown Health = "unknown" // the part could not be examined
	HealthOK      Health = "healthy"
	HealthFull    Health = "full"
	HealthStalled Health = "stalled" // requests do not complete, but may still do so
	HealthFailed  Health = "failed"
)

// Faulty reports whether a part in this condition is known to need attention.
func (h Health) Faulty() bool { return h == HealthFull || h == HealthStalled || h == HealthFailed }

func (h Health) known() bool { return h == HealthOK || h.Faulty() }

// Part is a host's report about one of its parts. Kind and Name identify the part on that host.
type Part struct {
	Kind PartKind `json:"kind"`
	// Name is a directory, a volume or a network. A network or a share has the same name on every host.
	Name   string `json:"name"`
	Device string `json:"device,omitempty"` // what to repair: a block device, a server or a network interface
	Health Health `json:"health"`
	Cause  string `json:"cause,omitempty"` // what was observed, unless the part is healthy

	Shared   bool     `json:"shared,omitempty"`   // it is storage that other hosts reach too
	Pools    []string `json:"pools,omitempty"`    // the storage pools on it; "" is disk_dir
	Guests   []string `json:"guests,omitempty"`   // the protected guests of this host that use it
	Replicas []string `json:"replicas,omitempty"` // the guests whose replicas on this host use it

	// Confined means that the part still works, and only some files have had errors. Guests and Replicas then list only
	// the owners of those files.
	Confined bool `json:"confined,omitempty"`
}

// Compare orders parts by their identity. It returns zero for two reports about the same part.
func (p Part) Compare(o Part) int {
	return cmp.Or(cmp.Compare(p.Kind, o.Kind), cmp.Compare(p.Name, o.Name))
}

// Describe returns a clause that names the part, its host, its device and its condition.
func (p Part) Describe(host string) string {
	text := fmt.Sprintf("the %s %s on %s", p.Kind, p.Name, host)
	if p.Kind == StatePart {
		text = fmt.Sprintf("the disk with hamgr's state in %s on %s", p.Name, host)
	}
	if p.Device != "" && p.Device != p.Name {
		text += " (" + p.Device + ")"
	}

	switch p.Health {
	case HealthFailed:
		text += " has failed"
	case HealthUnknown:
		text += " could not be examined"
	default:
		text += " is " + string(p.Health)
	}
	if p.Cause != "" {
		text += ": " + p.Cause
	}
	return text
}

// Report returns the command with which a host reports the part.
func (p Part) Report(host string) Command {
	kind := PartHealthy
	if p.Health.Faulty() {
		kind = PartFaulty
	}
	return Command{Kind: kind, Node: &Node{Name: host}, Part: &p, Cause: p.Describe(host)}
}

// PartRecord is the last report about a part, with what the cluster remembers of its failures.
type PartRecord struct {
	Part
	Since time.Time `json:"since"` // when its health last changed, by the leader's clock

	Recovered time.Time `json:"recovered,omitzero"`  // when its last failure ended
	Relapses  int       `json:"relapses,omitempty"`  // how many failures in a row have come soon after a recovery
	Disrupted []string  `json:"disrupted,omitempty"` // the guests that were using it during those failures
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
		report.Health, report.Cause, report.Confined = r.Health, r.Cause, r.Confined
		if r.Confined {
			report.Guests, report.Replicas = r.Guests, r.Replicas
		}
	}
	before := r.Health
	r.Part = report
	if before != r.Health {
		r.Since = now
	}

	failed := r.Health == HealthFailed
	switch {
	case before == HealthFailed && !failed:
		r.Recovered = now
	case before == HealthFailed || !failed:
	case within(r.scaled(returnProbation), r.Recovered, now):
		r.Relapses++
	default:
		r.Relapses, r.Disrupted = 0, nil
	}
	if failed {
		r.Disrupted = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Disrupted, r.Guests))))
	}
}

// endProbation makes the cluster trust a host's recovered parts, because an operator has returned the host to service.
func (s *State) endProbation(host string) {
	parts := slices.Clone(s.Parts[host])
	if len(parts) == 0 {
		return
	}
	for i, r := range parts {
		if r.Health != HealthFailed {
			parts[i] = PartRecord{Part: r.Part, Since: r.Since}
		}
	}
	s.Parts = with(s.Parts, host, parts)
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
		}
		byHost[host] = parts
	}
	return byHost
}
