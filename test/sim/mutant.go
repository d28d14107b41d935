package sim

import (
	"maps"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Mutant is a mistake built into the model on purpose, to see that the checkers find it.
type Mutant string

// The mutants. The first group are mistakes of forerunners, or of a cluster without its
// agreement; the second leave out a rule of package lease.
const (
	NoMutant            Mutant = ""
	LeaseUnfenced       Mutant = "lease-without-fencing" // the process, not the kernel, closes the gate
	FailoverWithoutRaft Mutant = "failover-without-raft" // a backup whose primary falls silent goes ahead
	SoloWithoutRaft     Mutant = "solo-without-raft"     // a primary without its backup opens its output
	ReleaseOnError      Mutant = "release-on-error"      // a session that fails lets go what it held
	ReleaseOnSend       Mutant = "release-on-send"       // a checkpoint sent counts as committed
	AckBeforeApply      Mutant = "acknowledge-before-apply"
	ApplyUnstaged       Mutant = "apply-unstaged" // pages go into the replica as they come
	AnewUnleased        Mutant = "anew-unleased"  // the open output of a guest that is started anew when lost has no lease
	MoveRunning         Mutant = "move-running"   // a guest that is to move runs on after its last checkpoint
	StaleCommits        Mutant = "stale-commits"  // a replica that was taken over commits on
	HungSpared          Mutant = "hung-spared"    // a QEMU that hangs counts as ended
	SleepUnheeded       Mutant = "sleep-unheeded" // a sleeping guest is checkpointed anyway

	LateReleaseUnconfirmed Mutant = "late-release-unconfirmed" // a late acknowledgement counts whatever its age
	LateReleaseUnbounded   Mutant = "late-release-unbounded"   // its deadline is counted from the check of the connection

	RunsUnconfirmed   Mutant = "runs-unconfirmed"   // a guest resumes while its failover is provisional
	ConfirmsUnflushed Mutant = "confirms-unflushed" // a failover is confirmed before the disks are durable

	ConfirmsWithoutLibvirt Mutant = "confirms-without-libvirt" // a boot that has not reached libvirt counts as a start
	NoFlushAhead           Mutant = "no-flush-ahead"           // a move pauses the guest before the replica's first flush

	GrantWithoutMajority Mutant = "grant-without-majority"
	GrantsDuringTakeover Mutant = "grants-during-takeover"
	TakeoverWhenElected  Mutant = "takeover-when-elected"
	TakeoverWithoutWait  Mutant = "takeover-without-wait"

	FormerManagers         Mutant = "former-managers"           // a lease is by the word of those who were managers first
	GrantsOfFormerManagers Mutant = "grants-of-former-managers" // a grant does not tell of a change of the managers

	VotesForKnownVoters   Mutant = "votes-for-known-voters"  // the voting rule of hashicorp/raft, unchanged
	StopsWithoutSuccessor Mutant = "stops-without-successor" // a host that shuts down does not wait for the handover of votes

	// These lose nothing, so only the availability check can find them.
	OneWayHeartbeats   Mutant = "one-way-heartbeats"   // a firewall never considers heartbeats established
	CommitWithoutLimit Mutant = "commit-without-limit" // output is held for as long as a slow link needs
	RestoreSyncsDisk   Mutant = "restore-syncs-disk"   // a failover waits for the backup host's disk
	NoDetour           Mutant = "no-detour"            // traffic stays on a dead management network
	GuestKilledFirst   Mutant = "guest-killed-first"   // the OOM killer prefers a guest to a standby

	PartsUnreported     Mutant = "parts-unreported"      // a host reports its failed parts as healthy
	IdlePartsUnreported Mutant = "idle-parts-unreported" // only a host without guests does so
	SymptomsHarm        Mutant = "symptoms-harm"         // a host reports every guest on a failed part as harmed

	ConsentIgnored       Mutant = "consent-ignored"        // the leader drains as if no request had a consent
	FailedMovesForgotten Mutant = "failed-moves-forgotten" // a guest whose move has failed keeps its place in the queue

	ReturnsEarly         Mutant = "returns-early"          // guests return after half of return_after
	ReturnMayReboot      Mutant = "return-may-reboot"      // a return is not limited by a consent
	ReturnIgnoresQEMU    Mutant = "return-ignores-qemu"    // its plan assumes that all hosts have the same QEMU
	ReturnNeverCancelled Mutant = "return-never-cancelled" // the leader starts a return that was cancelled or has failed
)

// Mutants lists all mutants except FailedMovesForgotten and NoFlushAhead, which only leave a guest where it is, and
// those of the late release and of returns, which need the schedules of distant.go and failback.go.
var Mutants = []Mutant{LeaseUnfenced, FailoverWithoutRaft, SoloWithoutRaft, ReleaseOnError, ReleaseOnSend, AckBeforeApply,
	ApplyUnstaged, StaleCommits, HungSpared, SleepUnheeded, AnewUnleased, MoveRunning, GrantWithoutMajority, GrantsDuringTakeover, TakeoverWhenElected, TakeoverWithoutWait, FormerManagers, GrantsOfFormerManagers, VotesForKnownVoters,
	OneWayHeartbeats, CommitWithoutLimit, RestoreSyncsDisk, GuestKilledFirst, PartsUnreported, IdlePartsUnreported,
	ConsentIgnored, RunsUnconfirmed, ConfirmsUnflushed, SymptomsHarm, NoDetour, ConfirmsWithoutLibvirt, StopsWithoutSuccessor}

// asLeaderSees returns the state on which a leader decides, or what a mutant makes of it.
func (w *World) asLeaderSees(agreed *core.State, now time.Time) *core.State {
	s := *agreed
	switch w.mutant {
	case ConsentIgnored:
		s.Consents = nil
	case FailedMovesForgotten:
		s.Protections = maps.Clone(s.Protections)
		for name, p := range s.Protections {
			if now.Sub(p.MoveFailedAt) > 5*time.Second {
				p.MoveFailedAt = time.Time{}
				s.Protections[name] = p
			}
		}
	case ReturnNeverCancelled:
		s.Protections = maps.Clone(s.Protections)
		for name, p := range s.Protections {
			p.Failback.WhyNot, p.Failback.Reported = "", false
			s.Protections[name] = p
		}
	default:
		return agreed
	}
	return &s
}

// asLeaderProposes returns a decision, or what a mutant makes of it.
func (w *World) asLeaderProposes(c core.Command) core.Command {
	switch {
	case !c.Failback:
	case w.mutant == ReturnMayReboot:
		c.Consent = nil
	case w.mutant == ReturnNeverCancelled: // Apply would refuse it otherwise.
		c.Failback = w.ledger.newest().s.Protections[c.Domain].Failback.WhyNot == ""
	}
	return c
}
