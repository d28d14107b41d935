package apiv1

import (
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

// These phrases begin Explanation.Next if the leader has no work for a guest.
const (
	nothingToDo    = "nothing to do"
	needsAttention = "it needs attention"
)

// NextStep returns e.Next. If the leader has no work for the guest, but the status shows that the guest is at risk or
// has a fault, the result says so. It adds each risk that e.Next lacks, with its remedy, so clients can apply it to the
// explanation of any version.
func (s Status) NextStep(e core.Explanation) string {
	state, idle := strings.CutPrefix(e.Next, nothingToDo)
	if !idle {
		state, idle = strings.CutPrefix(e.Next, needsAttention)
	}
	guest, err := s.Guest(e.Domain)
	if !idle || err != nil {
		return e.Next
	}

	risks := s.faultsOf(guest)
	if e.Phase == core.Protected {
		risks = slices.Concat(s.downHostsOf(guest), s.fatalFailuresOf(guest), risks)
	}
	if len(risks) == 0 {
		return e.Next
	}

	next := needsAttention + state
	if e.Phase != core.Protected { // The text already says how to start the guest or to get a replica.
		return next
	}
	link := ", but "
	if strings.Contains(state, link) {
		link = "; also, "
	}
	for _, r := range risks {
		if !strings.Contains(next, r.what) {
			next += link + strings.TrimSuffix(r.what+"; "+r.remedy, "; ")
			link = "; also, "
		}
	}
	return next
}

// OffAdvice says what to do about a guest that is off if its host fails.
func (s Status) OffAdvice(p core.Protection) string { return core.State{Parts: s.Parts}.OffAdvice(p) }

// risk is a reason why a guest needs attention. The remedy may be empty.
type risk struct{ what, remedy string }

// faultsOf returns the faults of a guest and of the devices that it uses.
func (s Status) faultsOf(guest ProtectionStatus) (list []risk) {
	facts := guest.facts()
	for _, p := range s.ProblemsOf(guest.Domain) {
		suspendedOnRequest := p.Kind == problem.Paused && !facts.Asleep && !facts.Panicked
		switch {
		case p.Advisory, suspendedOnRequest, p.Kind == problem.AtRisk:
		case p.Degrades, p.Kind == problem.SeedFailed: // The leader names these faults by their cause.
			list = append(list, risk{p.Cause, p.Advice})
		default:
			list = append(list, risk{p.Message, p.Advice})
		}
	}
	return list
}

// downHostsOf returns those of a guest's two hosts that are down, although the managers have not acted on that yet.
func (s Status) downHostsOf(guest ProtectionStatus) (list []risk) {
	for _, p := range s.Problems {
		if p.Kind == problem.HostDown && (p.Host == guest.Primary || p.Host == guest.Backup) {
			list = append(list, risk{p.Message, p.Advice})
		}
	}
	return list
}

// fatalFailuresOf returns the failures that a guest would not survive. Hosts whose failure has the same effect share
// an entry.
func (s Status) fatalFailuresOf(guest ProtectionStatus) (list []risk) {
	var merged []core.Limit
	for _, l := range s.LimitsOf(guest.Domain) {
		if i := slices.IndexFunc(merged, func(m core.Limit) bool { return m.Why == l.Why }); i >= 0 {
			merged[i].Nodes = slices.Concat(merged[i].Nodes, l.Nodes)
		} else {
			merged = append(merged, l)
		}
	}
	for _, l := range merged {
		list = append(list, risk{fatalFailure(l), s.withReplacement(l.Do)})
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
		if n.Manager && n.isDown() {
			down = append(down, n.Name)
		}
	}
	if remedy == "" || len(down) == 0 {
		return remedy
	}
	return remedy + "; if " + strings.Join(down, " or ") + " cannot be repaired, replace it"
}
