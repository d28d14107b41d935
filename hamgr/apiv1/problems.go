package apiv1

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Problem is one condition that needs an operator's attention. It has a kind, a severity, a guest or host, a message
// and advice.
type Problem = problem.Problem

// SyncStep is the step, in percent, in which messages report the progress of a sync. It limits their number.
const SyncStep = 25

// goneAfter is the silence after which a host's replacement is mentioned. It is longer than a server's reboot.
const goneAfter = 10 * time.Minute

// staysDown reports whether a node has been unreachable for long, or ever since the responding daemon started.
func (n NodeStatus) staysDown() bool {
	return n.State == NodeSilent && (n.LastHeardMS == nil || *n.LastHeardMS >= goneAfter.Milliseconds())
}

// Evaluate returns the value for Status.Problems. state is the cluster state from which the status was made.
func (s Status) Evaluate(state core.State, now time.Time) []Problem {
	f := problem.Facts{
		Now: now, Managers: s.Warning, Limits: s.Limits, Shortages: s.Shortages, Network: s.Network,
		PendingReturn: s.PendingReturn, Gone: map[string]bool{},
		AlarmProblems: s.AlarmProblems, Down: map[string]string{}, Guests: map[string]problem.GuestFacts{},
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
		if n.IsDown() {
			f.Down[n.Name] = n.Condition()
			f.Gone[n.Name] = n.staysDown() && s.Leader != "" // Its replacement needs a leader.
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
	f.Asleep, f.Panicked = p.Stats.Asleep, p.Stats.Panicked
	f.Copied = min(p.Stats.SyncPercent, 99) / SyncStep * SyncStep
	f.ClockLoss, f.BlockedPort = p.Stats.ClockLoss, p.Stats.BlockedPort
	if p.Stats.ClockKept { // Otherwise ClockLoss reports the same pauses.
		f.TimerLoss, f.TimerAdvice = p.Stats.TimerLoss, p.Stats.TimerAdvice
	}
	if p.Stats.Function != nil {
		f.Unreachable = p.Stats.Function.Problem
	} else if p.Phase != core.Protected { // otherwise the cluster state already records it
		f.Unreachable = p.Stats.Unreachable
	}
	return f
}
