package core

import (
	"maps"
	"slices"
)

// The rule that delays a failover or a start also gives the reason, as a Wait. This file only collects those reasons
// for the leader's log (DecideRound), and for status and alarms (Waits). To find a rule, search for its code.

// WaitCode identifies a reason for waiting. Unlike the sentence beside it, it is never reworded. The comments on its
// values are copied into docs/reference/waiting.md.
type WaitCode string

// The reasons after a host's failure. Most of their rules are in decide.go.
const (
	// The leader misses the primary's heartbeats, but a majority of the managers has not declared it dead.
	WaitNotDeclaredDead WaitCode = "not-declared-dead"
	// The primary and the backup host are both down.
	WaitBothHostsDown WaitCode = "both-hosts-down"
	// The guest's other host may have failed too, so the leader waits for its next heartbeat.
	WaitHeartbeat WaitCode = "heartbeat"
	// The primary may still send unbuffered output.
	WaitLease WaitCode = "lease"
	// The host has until the end of `heartbeat.reboot_delay` to return.
	WaitRebootDelay WaitCode = "reboot-delay"
	// hamgr has stopped on a host that is still up.
	WaitDaemon WaitCode = "daemon"
	// The backup host no longer has the replica.
	WaitReplicaLost WaitCode = "replica-lost"
	// No other host has a usable copy of the guest.
	WaitOnlyCopy WaitCode = "only-copy"
	// The guest has run outside the cluster's control.
	WaitReleased WaitCode = "released"
	// Another guest must start first.
	WaitDependency WaitCode = "dependency"
	// The new primary is not ready to run the guest.
	WaitConfirmation WaitCode = "confirmation"
)

// The reasons why a guest that is lost or off is not started.
const (
	// An operator must start the guest, or make a choice.
	WaitOperator WaitCode = "operator"
	// Only one host can start the guest, and that host has not done so.
	WaitHost WaitCode = "host"
	// No host can take the guest, or none is better than its own.
	WaitNoHost WaitCode = "no-host"
	// The guest's final writes have not reached the backup host yet.
	WaitFinalWrites WaitCode = "final-writes"
	// The last start or move has failed, and will be repeated.
	WaitRetry WaitCode = "retry"
)

// The reasons why a running guest has no replica.
const (
	// The guest runs without a replica, because no host can take one.
	WaitNoBackup WaitCode = "no-backup"
)

// The reasons why a guest stays on a failed part. Their rules are in rescue.go.
const (
	// The guest stays on a failed part, because `leave_failed_parts` is off.
	WaitRescueOff WaitCode = "rescue-off"
	// The guest stays on a failed part, because its backup host is unreachable.
	WaitBackupUnreachable WaitCode = "backup-unreachable"
	// The guest stays on a failed part, because its backup host is drained or shutting down.
	WaitBackupDrained WaitCode = "backup-drained"
	// The guest stays on a failed part, because it is suspended.
	WaitSuspended WaitCode = "suspended"
	// The other hosts may be about to report the same fault.
	WaitCommonFault WaitCode = "common-fault"
	// The guest cannot be migrated live, and is not harmed enough to be rebooted.
	WaitNoLiveMove WaitCode = "no-live-move"
)

// The reasons why the leader does not carry out a command. Their rules are in package lead; see View.Veto.
const (
	// The leader hears no other node.
	WaitLeaderIsolated WaitCode = "leader-isolated"
	// The failover is postponed, because the backup host is down.
	WaitBackupDead WaitCode = "backup-dead"
	// The failover is postponed, because hamgr has stopped or is still starting on the backup host.
	WaitBackupStarting WaitCode = "backup-starting"
	// The failover is postponed, because the leader has no recent heartbeat from the backup host.
	WaitBackupUnheard WaitCode = "backup-unheard"
	// The leader's decision was rejected.
	WaitRefused WaitCode = "refused"
	// The leader could not commit its decision.
	WaitNotCommitted WaitCode = "not-committed"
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
