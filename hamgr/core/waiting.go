package core

import (
	"maps"
	"slices"
)

// The rule that delays a failover or a start also gives the reason, as a Wait. This file only collects those reasons
// for the leader's log (DecideRound), and for status and alarms (Waits). To find a rule, search for its code.

// WaitCode identifies a reason for waiting. Unlike the sentence beside it, it is never reworded.
type WaitCode string

// The reasons after a host's failure. Most of their rules are in decide.go.
const (
	WaitNotDeclaredDead WaitCode = "not-declared-dead" // the leader misses the primary, which is not enough
	WaitBothHostsDown   WaitCode = "both-hosts-down"
	WaitHeartbeat       WaitCode = "heartbeat" // the guest's other host may have failed too
	WaitLease           WaitCode = "lease"     // the primary may still send unbuffered output
	WaitRebootDelay     WaitCode = "reboot-delay"
	WaitDaemon          WaitCode = "daemon" // hamgr has stopped on a host that is still up
	WaitReplicaLost     WaitCode = "replica-lost"
	WaitOnlyCopy        WaitCode = "only-copy" // no other host has a usable copy
	WaitReleased        WaitCode = "released"  // the guest has run outside the cluster's control
	WaitDependency      WaitCode = "dependency"
	WaitConfirmation    WaitCode = "confirmation" // the new primary is not ready to run the guest; see return.go
)

// The reasons why a guest that is lost or off is not started.
const (
	WaitOperator    WaitCode = "operator"
	WaitHost        WaitCode = "host"    // only Wait.Host can start it
	WaitNoHost      WaitCode = "no-host" // no host can take it, or none is better than its own
	WaitFinalWrites WaitCode = "final-writes"
	WaitRetry       WaitCode = "retry" // its last start or move has failed
)

// WaitNoBackup means that a guest runs without a replica, because no host can take one.
const WaitNoBackup WaitCode = "no-backup"

// The reasons why a guest stays on a failed part. Their rules are in rescue.go.
const (
	WaitRescueOff         WaitCode = "rescue-off"
	WaitBackupUnreachable WaitCode = "backup-unreachable"
	WaitBackupDrained     WaitCode = "backup-drained" // or it is shutting down
	WaitSuspended         WaitCode = "suspended"
	WaitCommonFault       WaitCode = "common-fault"
	WaitNoLiveMove        WaitCode = "no-live-move"
)

// The reasons why the leader does not carry out a command. Their rules are in package lead; see View.Veto.
const (
	WaitLeaderIsolated WaitCode = "leader-isolated"
	WaitBackupDead     WaitCode = "backup-dead"
	WaitBackupStarting WaitCode = "backup-starting"
	WaitBackupUnheard  WaitCode = "backup-unheard"
	WaitRefused        WaitCode = "refused"
	WaitNotCommitted   WaitCode = "not-committed"
)

// Wait says why a guest is not failed over, started, given a replica, or moved off a failed part. Its phase may not
// show this: a guest stays Protected until its failover is decided.
type Wait struct {
	For  string   `json:"for,omitempty"` // the guest that must start first; only with WaitDependency
	Why  string   `json:"why"`           // for people; it may contain times, so never compare it
	Code WaitCode `json:"code"`
	Host string   `json:"host,omitempty"` // the host that the reason is about
	Part string   `json:"part,omitempty"` // the name of the primary's failed part
}

// Facts returns w without its sentence, for comparisons.
func (w Wait) Facts() Wait {
	w.Why = ""
	return w
}

// Brief reports whether the wait is a step of an ordinary failover. It ends within seconds, and is not a problem.
func (w Wait) Brief() bool { return w.Code == WaitLease || w.Code == WaitHeartbeat }

// waitOn is wait for a guest whose failover or start is delayed. host may be empty.
func waitOn(code WaitCode, host, format string, args ...any) decision {
	next := wait(format, args...)
	next.facts = &Wait{Code: code, Host: host}
	return next
}

// Delay is a guest's Wait in one round of decisions. Its sentence is only built on request.
type Delay struct {
	facts *Wait // Why is empty, unless it replaces a sentence that counts down
	why   reason
}

// Facts is like Wait.Facts.
func (d Delay) Facts() Wait { return d.facts.Facts() }

// Wait returns the facts with their sentence.
func (d Delay) Wait() Wait {
	w := *d.facts
	if w.Why == "" {
		w.Why = d.why()
	}
	return w
}

// DecideRound is Decide, and also returns the guests that its rules have delayed, by name.
func DecideRound(s State, v View) ([]Command, map[string]Delay) {
	d := decide(s, v, "")
	return d.out, d.delays
}

// Waits returns the guests that are down and waiting although their phase does not say so, by name: those that are
// protected on a dead host, and those that wait for a dependency.
func Waits(s State, v View) map[string]Wait {
	d := &decider{state: s, view: v, nodes: map[string]*host{}}
	waits := map[string]Wait{}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		down := p.Phase == Protected && d.host(p.Primary).dead
		if !down && (p.runs() || len(p.After) == 0) {
			continue
		}

		next := d.afterFailure(&p)
		if next.Kind == "" && next.facts == nil {
			next = d.maintain(p)
		}
		switch w := v.waitOf(p, next); {
		case w.Code == "", w.Code == WaitReleased: // A released guest still runs.
		case down, w.Code == WaitDependency:
			waits[name] = w
		}
	}
	return waits
}

// waitOf returns the Wait of a decision, or else what keeps the leader from carrying it out, or else the zero value.
func (v View) waitOf(p Protection, next decision) Wait {
	switch {
	case next.facts != nil:
		return Delay{next.facts, next.why}.Wait()
	case v.Isolated:
		return IsolatedWait(v.Self)
	case v.Veto == nil:
		return Wait{}
	case next.Kind == "": // The primary asks for a failover itself if the guest has crashed.
		return v.Veto(p, FailOver)
	}
	return v.Veto(p, next.Kind)
}

// IsolatedWait is the reason why a leader that hears no other node does nothing.
func IsolatedWait(leader string) Wait {
	return Wait{
		Code: WaitLeaderIsolated, Host: leader,
		Why: leader + " receives no heartbeats and may be isolated, so it makes no decisions until another host responds",
	}
}
