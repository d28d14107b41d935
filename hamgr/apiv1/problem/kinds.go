package problem

import (
	"github.com/hamgr/hamgr/hamgr/core"
)

// Kind identifies a condition. The values appear in JSON and in metrics, so they must not change.
type Kind string

// The problems of the cluster and its hosts.
const (
	Starting     Kind = "starting"      // the node has not loaded the cluster state
	NoLeader     Kind = "no-leader"     // the quorum is lost
	HostDown     Kind = "host-down"     // a host that is not drained has a fault
	WitnessDown  Kind = "witness-down"  // a witness is unreachable
	HostStopping Kind = "host-stopping" // a host is shutting down or rebooting
	HostReported Kind = "host-reported" // a monitor reports that a host is failing
	HostProblem  Kind = "host-problem"  // a host's configuration, address or certificate needs attention
	AtRisk       Kind = "at-risk"       // protected guests would not survive the failure of a host
	LastVote     Kind = "last-vote"     // one more failure would break the quorum
	NoCapacity   Kind = "no-capacity"   // the cluster lacks N+1 capacity
	Network      Kind = "network"       // nodes cannot reach each other properly
	Detour       Kind = "detour"        // nodes use the second network until the first has proved stable
	Receiver     Kind = "receiver"      // alarms might not be delivered
	MemberDown   Kind = "member-down"   // an active member of a scale group is off
	Storage      Kind = "storage"       // storage for guests' disks is full, stalled or failed
	StateDisk    Kind = "state-disk"    // the disk with hamgr's own state is full, stalled or failed
	GuestNetwork Kind = "guest-network" // a host is cut off from a network of the guests
)

// The problems of a guest.
const (
	Lost         Kind = "lost"
	Waiting      Kind = "waiting" // it is down, and waits for another guest or a host
	Solo         Kind = "solo"
	Syncing      Kind = "syncing"
	Recovering   Kind = "recovering"
	Paused       Kind = "paused"      // it is suspended or asleep, or its kernel has panicked
	Unprotected  Kind = "unprotected" // it runs, although its protection ended when it was shut down
	Diverged     Kind = "diverged"
	Duplicate    Kind = "duplicate"
	OlderDisks   Kind = "older-disks"
	Degraded     Kind = "degraded"
	StaleReplica Kind = "stale-replica" // an operator could boot it from a stale replica
	ProbeFailed  Kind = "probe-failed"
	Rehearsal    Kind = "rehearsal-failed"
	Mismatch     Kind = "replica-mismatch"
	Backup       Kind = "backup-failed" // its last backup failed, or a backup is overdue
	Together     Kind = "together"      // it violates its anti-affinity rule
	SeedFailed   Kind = "seed-failed"   // a drain or a move waits, because its disks cannot be copied
	NeedsConsent Kind = "needs-consent" // a drain or a move waits, because it would do more harm than was accepted
	StartFailed  Kind = "start-failed"  // it is off, because a start or a reboot has failed
	SingleCopy   Kind = "single-copy"   // it is off, and at most one host has all of its data
	Unreachable  Kind = "unreachable"   // clients cannot reach it
	PortBlocked  Kind = "port-blocked"  // a spanning tree blocks its bridge port, or that of its replica
	ClockDrift   Kind = "clock-drift"   // its clock loses time, and no guest agent corrects that
	SlowTimers   Kind = "slow-timers"   // its date is corrected, but its timers stop during checkpoints
	StaleShare   Kind = "stale-share"   // its images on shared storage lack its writes, and so do its backups
)

// The severities are those of ITU-T X.733, which alarms use too.
const (
	critical = "CRITICAL"
	major    = "MAJOR"
	minor    = "MINOR"
	warning  = "WARNING"
)

// traits are what all problems of one kind have in common.
type traits struct {
	severity string
	missing  bool // see Problem.Missing
	degrades bool // see Problem.Degrades
	advisory bool // see Problem.Advisory
	// advice is the default for Problem.Advice. GUEST and HOST stand for the names.
	advice string
}

// Kinds describes every kind of problem.
var Kinds = map[Kind]traits{
	Starting: {severity: warning, missing: true, advice: "try again in a moment"},
	NoLeader: {severity: critical, missing: true,
		advice: "more than half of the managers must run and reach each other"},
	HostDown:     {severity: critical, missing: true, advice: "check the host and its network"},
	WitnessDown:  {severity: major, missing: true, advice: "start the witness, or repair its network"},
	HostStopping: {severity: warning, missing: true, advice: "wait for it before you stop another host"},
	HostReported: {severity: warning, advice: "check the host, then run hamgr node report HOST --recovered"},
	HostProblem:  {severity: minor},
	AtRisk:       {severity: major},
	LastVote:     {severity: minor},
	NoCapacity:   {severity: minor, advice: "add capacity or another host"},
	Network:      {severity: major},
	Detour:       {severity: warning, advisory: true, advice: "wait; they return within 10 minutes"},
	Receiver:     {severity: major},
	MemberDown:   {severity: major, advice: "run hamgr scale status GUEST for details"},
	Storage:      {severity: major, advice: "check the kernel log of HOST, and repair or replace the disk"},
	StateDisk:    {severity: major, advice: "run hamgr drain HOST, then repair or replace the disk"},
	GuestNetwork: {severity: major, advice: "check the cable, the interface and its port on the switch"},

	Lost:         {severity: critical, missing: true, advice: "run hamgr explain GUEST to see how to recover it"},
	Waiting:      {severity: major, missing: true, advice: "run hamgr explain GUEST for details"},
	Solo:         {severity: major, missing: true, advice: "if this persists, run hamgr explain GUEST"},
	Syncing:      {severity: major, missing: true, advice: "do not shut down any host until the copy is complete"},
	Recovering:   {severity: major, missing: true, advice: "if this persists, run hamgr explain GUEST"},
	Paused:       {severity: warning},
	Unprotected:  {severity: minor, advice: "run hamgr protect GUEST"},
	Diverged:     {severity: critical, degrades: true, advice: "compare the copies first with hamgr disks GUEST"},
	Duplicate:    {severity: major, degrades: true},
	OlderDisks:   {severity: major, degrades: true},
	Degraded:     {severity: minor, degrades: true},
	StaleReplica: {severity: major, degrades: true},
	ProbeFailed:  {severity: major, degrades: true, advice: "check the service inside the guest"},
	Rehearsal:    {severity: major, degrades: true, advice: "fix the cause, then run hamgr rehearse GUEST"},
	Mismatch: {severity: major, degrades: true,
		advice: "check the storage of both hosts, then run hamgr verify GUEST"},
	Backup:       {severity: major, degrades: true, advice: "check the log of the backup job, then run it again"},
	Together:     {severity: minor, degrades: true, advice: "add a host, or move one of the guests"},
	SeedFailed:   {severity: warning, advice: "fix the cause, or repeat the drain or the move with --no-seed"},
	NeedsConsent: {severity: warning},
	StartFailed:  {severity: major, degrades: true, advice: "fix the cause, then run hamgr start GUEST"},
	SingleCopy:   {severity: major, degrades: true, advice: "if this persists, run hamgr explain GUEST"},
	Unreachable:  {severity: major, degrades: true},
	PortBlocked:  {severity: warning, advisory: true, advice: "wait for the port, or see hamgr check on that host"},
	ClockDrift:   {severity: warning, advisory: true, advice: "install and start qemu-guest-agent in the guest"},
	SlowTimers:   {severity: warning, advisory: true},
	StaleShare:   {severity: minor, advisory: true},
}

// ofFault and ofPhase translate the terms of package core.
var (
	ofFault = map[core.Kind]Kind{
		core.Diverged: Diverged, core.CopyFound: Duplicate, core.DisksOlder: OlderDisks, core.Degraded: Degraded,
		core.BootSpare: StaleReplica, core.ProbeFailed: ProbeFailed, core.RehearsalFailed: Rehearsal,
		core.ReplicaMismatch: Mismatch, core.BackupFailed: Backup, core.Together: Together, core.SeedFailed: SeedFailed,
		core.Start: StartFailed, core.CopyOffFailed: SeedFailed,
	}
	ofPhase = map[core.Phase]Kind{core.Lost: Lost, core.Solo: Solo, core.Syncing: Syncing, core.Recovering: Recovering}
)

// Severity returns the severity of all problems of this kind.
func (k Kind) Severity() string { return Kinds[k].severity }
