package apiv1

import (
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Concerns returns the reasons why a guest needs attention, for core.Explanation.NextWith.
func (s Status) Concerns(domain string) []core.Concern {
	guest, err := s.Guest(domain)
	switch {
	case err != nil:
		return nil
	case guest.Phase != core.Protected:
		return s.faultsOf(guest)
	}
	return slices.Concat(s.downHostsOf(guest), s.fatalFailuresOf(guest), s.faultsOf(guest))
}

// OffAdvice says what to do about a guest that is off if its host fails.
func (s Status) OffAdvice(p core.Protection) string { return core.State{Parts: s.Parts}.OffAdvice(p) }

// faultsOf returns the faults of a guest and of the devices that it uses.
func (s Status) faultsOf(guest ProtectionStatus) (list []core.Concern) {
	facts := guest.facts()
	for _, p := range s.ProblemsOf(guest.Domain) {
		suspendedOnRequest := p.Kind == problem.Paused && !facts.Asleep && !facts.Panicked
		switch {
		case p.Advisory, suspendedOnRequest, p.Kind == problem.AtRisk:
		case p.Degrades, p.Kind == problem.SeedFailed: // The leader names these faults by their cause.
			list = append(list, core.Concern{What: p.Cause, Remedy: p.Advice})
		default:
			list = append(list, core.Concern{What: p.Message, Remedy: p.Advice})
		}
	}
	return list
}

// downHostsOf returns those of a guest's two hosts that are down, although the managers have not acted on that yet.
func (s Status) downHostsOf(guest ProtectionStatus) (list []core.Concern) {
	for _, p := range s.Problems {
		if p.Kind == problem.HostDown && (p.Host == guest.Primary || p.Host == guest.Backup) {
			list = append(list, core.Concern{What: p.Message, Remedy: p.Advice})
		}
	}
	return list
}

// fatalFailuresOf returns the failures that a guest would not survive. Hosts whose failure has the same effect share
// an entry.
func (s Status) fatalFailuresOf(guest ProtectionStatus) (list []core.Concern) {
	var merged []core.Limit
	for _, l := range s.LimitsOf(guest.Domain) {
		if i := slices.IndexFunc(merged, func(m core.Limit) bool { return m.Why == l.Why }); i >= 0 {
			merged[i].Nodes = slices.Concat(merged[i].Nodes, l.Nodes)
		} else {
			merged = append(merged, l)
		}
	}
	for _, l := range merged {
		list = append(list, core.Concern{What: fatalFailure(l), Remedy: s.withReplacement(l.Do)})
	}
	return list
}

// fatalFailure describes a limit in a clause about one of its guests.
func fatalFailure(l core.Limit) string {
	return "it would not survive the failure of " + strings.Join(l.Nodes, " or ") + ": " + l.Why
}

// withReplacement extends the remedy for a missing quorum by the case that a manager does not return.
func (s Status) withReplacement(remedy string) string {
	var down []string
	for _, n := range s.Nodes {
		if n.Manager && n.IsDown() {
			down = append(down, n.Name)
		}
	}
	if remedy == "" || len(down) == 0 {
		return remedy
	}
	return remedy + "; if " + strings.Join(down, " or ") + " cannot be repaired, replace it"
}
