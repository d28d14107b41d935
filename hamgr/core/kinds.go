package core

import (
	"time"
)

// Kind names a command, and the event that it leaves behind.
type Kind string

// The commands. Those on a protection carry the generation they were decided on: a
// command whose generation is not the current one changes nothing (compare-and-set, I3).
const (
	RegisterNode Kind = "register-node"
	Protect      Kind = "protect"
	Unprotect    Kind = "unprotect"
	Assign       Kind = "assign-backup" // solo -> syncing, generation+1
	Synced       Kind = "protected"     // syncing -> protected, same generation
	GoSolo       Kind = "solo"          // syncing or protected -> solo, generation+1
	FailOver     Kind = "failover"      // protected -> recovering, primary = backup, generation+1
	Restored     Kind = "restored"      // recovering or lost -> solo, same generation
	MarkLost     Kind = "lost"          // solo, syncing or recovering, or protected and the replica gone -> lost, generation+1

	GiveBack Kind = "given-back" // recovering or lost -> recovering, primary = former, generation+1

	Restart Kind = "restart" // lost -> recovering, primary = backup of the command, generation+1

	ShutDown Kind = "shut-down" // solo, syncing or protected, or a start has failed -> off, generation+1
	Start    Kind = "start"     // off -> recovering, generation+1
	Started  Kind = "started"   // off -> solo, same generation: somebody else has started it

	Resized Kind = "resized" // it has another size of memory than when it was ordered, or its first disk

	BootSpare  Kind = "older-copy"       // lost or off -> recovering, primary = who has the older copy of the disks, generation+1
	SpareGone  Kind = "older-copy-gone"  // it cannot be booted any more
	SpareFound Kind = "older-copy-found" // a host has one of a lost guest that was not known, or taken for spoilt

	// Ask is Decide's question to the leader, and changes nothing: can Command.Backup take the guest?
	Ask Kind = "ask"

	// A planned failover takes two: Move asks, and the primary answers with FailOver once
	// it has stopped the guest and has the last checkpoint committed, or with MoveFailed.
	Move       Kind = "move"
	MoveFailed Kind = "move-failed"
	MoveTo     Kind = "move-to" // protected -> solo, generation+1: to a host that has to get the replica first

	RestoreState Kind = "state-restored" // protections of a saved state, in a cluster that has none

	Trouble Kind = "trouble" // of the guest's own, for people: nothing is done

	// For people as well: what the probe of its service finds, and where others of its
	// anti-affinity group are.
	ProbeFailed Kind = "probe-failed"
	ProbePassed Kind = "probe-passed"
	Reset       Kind = "reset" // its primary is about to reset it, as its probe says

	Ready Kind = "ready" // it runs and answers its probe, so the guests that start after it may start

	RehearsalPassed Kind = "rehearsal-passed"
	RehearsalFailed Kind = "rehearsal-failed"

	// The result of comparing the replica's disks with the guest's.
	Verified        Kind = "verified"
	ReplicaMismatch Kind = "replica-mismatch"

	Together Kind = "together"
	Apart    Kind = "apart"

	// While the guest is protected, its primary says what it finds wanting, and when nothing.
	Degraded       Kind = "degraded"
	FullyProtected Kind = "fully-protected"

	// For a backup. A failover may restore the guest while it is frozen, so the cluster knows that before.
	Freezing Kind = "freezing"
	Thawed   Kind = "thawed"

	// The guest's user has paused it, or let it run again.
	Suspended Kind = "suspended"
	Resumed   Kind = "resumed"

	// What a host finds in its libvirt that would be, or is, a second copy of a protected guest.
	CopyFound         Kind = "copy-found"
	CopyGone          Kind = "copy-gone"
	AutostartNoted    Kind = "autostart-noted"    // it may be switched off now
	AutostartRestored Kind = "autostart-restored" // after the protection
	HostBooted        Kind = "host-booted"        // a lost guest has ended with its host, which is up again; or one with autostart was off
	RunsAgain         Kind = "runs-again"         // a guest was started again after its shutdown had ended its protection
	EndedAgain        Kind = "ended-again"        // such a guest does not run any more

	Drain   Kind = "drain"   // the node is to be emptied, and gets nothing new; with Node.Leaving, until its hamgr is started again
	Undrain Kind = "undrain" // it may be used again

	Admit      Kind = "node-joined"  // a host has got a certificate
	RemoveNode Kind = "node-removed" // its certificate counts no more

	// What monitors outside of hamgr say of a host.
	HostReported Kind = "host-reported" // it fails
	ReportOver   Kind = "report-over"   // not any more

	// People who use the API from elsewhere. Node is their role/name, as no node can be named.
	AddUser    Kind = "user-added" // with the certificate that counts from now on
	RemoveUser Kind = "user-removed"

	// Timelines, see timeline.go.
	Released     Kind = "released"      // the guest has run on its primary without hamgr: any phase but off -> solo
	Diverged     Kind = "diverged"      // it has run without hamgr on Command.Node, which is not its primary
	CopyChosen   Kind = "copy-chosen"   // an operator keeps the copy on Command.Backup
	CopySwitched Kind = "copy-switched" // off or lost -> recovering, primary = Command.Backup, generation+1

	// For people: whether the guest runs from its newest disks, and would be started from them.
	DisksOlder  Kind = "older-disks"
	DisksNewest Kind = "newest-disks"

	// For people: who the managers are is agreed on by Raft itself (Manage).
	ManagerAdded   Kind = "manager-added"
	ManagerRemoved Kind = "manager-removed"

	// Who chooses the managers from now on: the cluster, or people.
	ManagersAuto   Kind = "managers-auto"
	ManagersByHand Kind = "managers-by-hand"

	// For people as well: without their witness, two hosts do not survive the next failure.
	WitnessSilent Kind = "witness-silent"
	WitnessHeard  Kind = "witness-heard"

	// A change of mode takes two: what is in force says whether the output fences, and is
	// to claim no more than what the primary does.
	WantMode Kind = "mode-wanted" // the operator's
	SetMode  Kind = "mode"        // the primary's: it does as WantedMode says now

	Change Kind = "changed" // the operator's, of Options: they are in force at once

	// Scale groups (ScaleStep). The operator creates and removes them and says who is to serve; the leader has new flows go there, and
	// the members' hosts say what has come of it.
	ScaleCreate    Kind = "scale-created"
	ScaleOrder     Kind = "scale-ordered"
	ScaleSplit     Kind = "scale-split"     // new flows go where they are to go
	ScaleStarted   Kind = "scale-started"   // a member runs, and answers
	ScaleStopped   Kind = "scale-stopped"   // a member is off, as was ordered
	ScaleLost      Kind = "scale-lost"      // a member is off, or gone with its host, and nobody has ordered it
	ScaleMemberIs  Kind = "scale-member"    // a member is to be started or shut down, as its host has found it otherwise
	ScaleDrained   Kind = "scale-drained"   // a member has no flows left that are not its own, or their time is over
	ScaleAnnounced Kind = "scale-announced" // the network knows who is heard
	ScaleBusy      Kind = "scale-busy"      // a member is overloaded, or has little to do, or neither any more
	ScaleGrow      Kind = "scale-grown"     // one member more is to serve
	ScaleShrink    Kind = "scale-shrunk"
	ScaleRemove    Kind = "scale-removed"

	AlarmsTold Kind = "alarms-told" // the leader's note on how far the receivers of alarms have been told
)

// Command is what goes through Raft.
type Command struct {
	Kind       Kind        `json:"kind"`
	Time       time.Time   `json:"time"` // proposer's clock; for people, never for decisions
	Domain     string      `json:"domain,omitempty"`
	Generation uint64      `json:"generation,omitempty"` // expected; 0 with Unprotect: any; RegisterNode: the highest noted on that host
	Backup     string      `json:"backup,omitempty"`     // Assign; Restart: where; BootSpare, SpareGone: who has the older copy; GoSolo: set when the backup refused or failed; GiveBack: the primary, if the guest has run there
	Cause      string      `json:"cause,omitempty"`
	Node       *Node       `json:"node,omitempty"`       // RegisterNode; Drain, Undrain, ManagerAdded, ManagerRemoved, CopyFound, CopyGone, WitnessSilent, WitnessHeard, DisksOlder, DisksNewest: its name
	Protection *Protection `json:"protection,omitempty"` // Protect; Resized: Memory and Disks
	Options    *Options    `json:"options,omitempty"`    // Change
	Definition string      `json:"definition,omitempty"` // Protect, Change: for State.Definitions
	// Certificate is the fingerprint of the one that counts from now on, of Admit and AddUser.
	Certificate string `json:"certificate,omitempty"`
	Renews      bool   `json:"renews,omitempty"` // of Admit: the host with Node.ID is a node already
	Mode        Mode   `json:"mode,omitempty"`   // WantMode, SetMode

	Revokes bool      `json:"revokes,omitempty"` // Admit, RemoveNode: add the node's old certificate to State.Revoked
	Expires time.Time `json:"expires,omitzero"`  // AddUser: when the certificate expires

	Scale *ScaleStep `json:"scale,omitempty"` // of the kinds that begin with Scale; Domain is the group

	Alarms string `json:"alarms,omitempty"` // of AlarmsTold: for State.Alarms

	Report *Report `json:"report,omitempty"` // of HostReported, ReportOver

	Verification *Verification `json:"verification,omitempty"` // of Verified, ReplicaMismatch

	OverdueAfter time.Duration `json:"overdue_after_ns,omitempty"` // of BackupSucceeded, BackupFailed

	Spare *Spare `json:"spare,omitempty"` // SpareFound; GiveBack: the copy from which the guest did not boot; BootSpare: set if the former host has it

	RestorePlan *RestorePlan `json:"restore_plan,omitempty"` // RestoreState; Generation is the State.GenerationFloor that it was made for
	// CannotEmit, of FailOver, Restart and MarkLost: the primary cannot emit, its output held or
	// not, as its lease is over or its QEMU has ended.
	CannotEmit bool `json:"cannot_emit,omitempty"`
	HostDown   bool `json:"host_down,omitempty"`   // of FailOver: for the event; of RemoveNode: it is gone for good, whatever it had
	Planned    bool `json:"planned,omitempty"`     // of FailOver: the answer to Move
	KeepsDisks bool `json:"keeps_disks,omitempty"` // of a planned FailOver: the previous primary becomes the resync source
	Stopped    bool `json:"stopped,omitempty"`     // of GiveBack, MarkLost: its primary says that no copy runs there

	Keep bool `json:"keep,omitempty"` // its event outlives routine events, see history.go

	Home string `json:"home,omitempty"` // of Move, MoveTo: Order.Home from now on; empty: as before

	DisksSince uint64 `json:"disks_since,omitempty"` // of Diverged

	LeavesNewer bool `json:"leaves_newer,omitempty"` // of Restart, BootSpare, DisksOlder: the guest is started from older disks than its newest, which stay
}
