package apiv1

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/problem"
)

// Problem is one condition that needs an operator's attention. It has a kind, a severity, a guest or host, a message
// and advice.
type Problem = problem.Problem

// ProblemKinds returns the values of Problem.Kind that this version reports.
func ProblemKinds() (list []string) {
	for _, kind := range problem.Kinds() {
		list = append(list, string(kind))
	}
	return list
}

// SyncStep is the step, in percent, in which messages report the progress of a sync. It limits their number.
const SyncStep = 25

// Evaluate returns the value for Status.Problems. state is the cluster state from which the status was made.
func (s Status) Evaluate(state core.State, now time.Time) []Problem {
	f := problem.Facts{
		Now: now, Managers: s.Warning, Limits: s.Limits, Shortages: s.Shortages, Network: s.Network,
		Receivers: s.AlarmProblems, Down: map[string]string{}, Guests: map[string]problem.GuestFacts{},
	}
	if err := s.Known(); err != nil {
		f.Starting = err.Error()
	}
	switch {
	case s.Leader == "" && s.Stale != nil:
		f.NoLeader = s.Stale.Reason
	case s.Leader == "" && f.Starting == "":
		f.NoLeader = "the cluster has no leader"
	}
	for _, n := range s.Nodes {
		if n.isDown() {
			f.Down[n.Name] = n.Condition()
		}
	}
	for _, p := range s.Protections {
		f.Guests[p.Domain] = p.facts()
	}
	return problem.OfCluster(state, f)
}

// facts returns what the guest's host and the leader have observed.
func (p ProtectionStatus) facts() problem.GuestFacts {
	f := problem.GuestFacts{Waiting: p.Waiting}
	if p.Stats == nil {
		return f
	}
	f.Asleep, f.Panicked, f.Copied = p.Stats.Asleep, p.Stats.Panicked, min(p.Stats.SyncPercent, 99)/SyncStep*SyncStep
	f.ClockLoss, f.BlockedPort = p.Stats.ClockLoss, p.Stats.BlockedPort
	if p.Stats.Function != nil {
		f.Unreachable = p.Stats.Function.Problem
	} else if p.Phase != core.Protected { // otherwise the cluster state already records it
		f.Unreachable = p.Stats.Unreachable
	}
	return f
}

// AllProblems returns Status.Problems. If an older node has omitted that list, it evaluates the other fields instead.
func (s Status) AllProblems() []Problem {
	if s.Problems != nil {
		return s.Problems
	}
	state := core.State{
		Nodes: map[string]core.Node{}, Managers: map[string]string{},
		Protections: map[string]core.Protection{}, Ended: map[string]core.Ended{},
	}

	for _, n := range s.Nodes {
		state.Nodes[n.Name] = n.Node
		if n.Manager {
			state.Managers[n.Name] = n.Addr
		}
	}

	for _, p := range s.Protections {
		state.Protections[p.Domain] = p.Protection
	}
	for _, u := range s.Unprotected {
		state.Ended[u.Domain] = core.Ended{Again: true, Primary: u.Node, ShutDown: u.ShutDown}
	}

	for _, o := range s.OlderDisks {
		e := state.Ended[o.Domain]
		e.OlderDisks, e.OlderOn = o.Problem, o.Node
		state.Ended[o.Domain] = e
	}
	return s.Evaluate(state, time.Now())
}

// ProblemsOf returns the problems that affect one guest: its own, those of the devices that it uses, the lack of a
// leader, and the failures that it would not survive.
func (s Status) ProblemsOf(domain string) []Problem {
	guest, _ := s.Guest(domain) // An unknown guest uses no device.
	own := slices.DeleteFunc(slices.Clone(s.AllProblems()), func(p Problem) bool {
		if problem.Affects(p, guest.Protection, s.Parts[p.Host]) {
			return false
		}
		affectsAll := p.Kind == problem.NoLeader || p.Kind == problem.Starting
		return !affectsAll && (p.Guest != domain || p.Kind == problem.MemberDown)
	})
	return append(own, problem.OfLimits(s.LimitsOf(domain))...)
}

// DescribeProblems returns one line for each problem, with its advice. Hosts that share a problem share a line.
func DescribeProblems(list []Problem) []string {
	lines := []string{}
	for _, p := range list {
		lines = append(lines, p.String())
	}
	return slices.Compact(lines)
}

// NodeProblems lists the problems of hosts that still work, but need an operator's attention.
func (s Status) NodeProblems() (list []string) {
	for _, p := range s.AllProblems() {
		if p.Kind == problem.HostProblem {
			list = append(list, p.String())
		}
	}
	return list
}

// Remarks lists what needs attention, even if the guest is protected.
func (p ProtectionStatus) Remarks() (list []string) {
	for _, found := range problem.OfGuest(p.Protection, p.facts(), time.Now()) {
		if !found.Missing && !found.Advisory {
			list = append(list, found.String())
		}
	}
	return list
}

// Problems returns the faults of a guest that its phase does not show.
func (p ProtectionStatus) Problems() (list []string) {
	for _, found := range problem.OfGuest(p.Protection, p.facts(), time.Now()) {
		if found.Degrades {
			list = append(list, found.Cause)
		}
	}
	return list
}

// String warns a user who may assume that the guest is still protected.
func (u Unprotected) String() string {
	return problem.OfUnprotected(u.Domain, u.Node, u.ShutDown).String()
}
