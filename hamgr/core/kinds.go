package core

// Kind is the type of a command, and of the event that the command records.
type Kind string

// The kinds of commands. A command for a protection carries the generation that it was decided on, and changes nothing
// if the generation has changed since (compare-and-set, invariant I3). The comments show the change of phase.
const (
	RegisterNode Kind = "register-node"
	Protect      Kind = "protect"
	Unprotect    Kind = "unprotect"
	Assign       Kind = "assign-backup" // solo -> syncing, generation+1
	Synced       Kind = "protected"     // syncing -> protected, same generation
	GoSolo       Kind = "solo"          // syncing or protected -> solo, generation+1
	FailOver     Kind = "failover"      // protected -> recovering, primary = backup, generation+1
	Restored     Kind = "restored"      // recovering or lost -> solo, same generation
	MarkLost     Kind = "lost"          // any running phase, if no replica is left -> lost, generation+1

	// FailoverConfirmed makes a failover final, because the new primary's disks are durable; see provisional.go.
	FailoverConfirmed Kind = "failover-confirmed"

	// The guest may run from a replica that a stalled disk has not flushed, or that flush has ended; see unflushed.go.
	RunsUnflushed Kind = "unflushed"
	Flushed       Kind = "flushed"

	// GiveBack returns the guest to its previous primary: recovering or lost -> recovering, generation+1.
	GiveBack Kind = "given-back"

	// Restart boots a lost guest on the host Command.Backup: lost -> recovering, generation+1.
	Restart Kind = "restart"

	ShutDown Kind = "shut-down" // solo, syncing, protected, or a failed start -> off, generation+1
	Start    Kind = "start"     // off -> recovering, generation+1
	Started  Kind = "started"   // off -> solo, same generation: the guest was started outside hamgr

	// A guest that is off is copied or moved to Command.Backup; see transfer.go.
	CopyOff          Kind = "copy-off"           // generation+1; with Command.Planned, the guest follows its disks
	MoveOff          Kind = "move-off"           // generation+1; an operator requests a move
	CopiedOff        Kind = "copied-off"         // the other host has a complete replica
	MovedOff         Kind = "moved-off"          // generation+1; the other host is the primary
	CopyOffFailed    Kind = "copy-off-failed"    // the leader decides about the next attempt
	CopyOffCancelled Kind = "copy-off-cancelled" // generation+1

	// Resized records that the guest's memory size, its disks or its local networks have changed.
	Resized Kind = "resized"
	// ImagesRecorded records that a host has own images of the guest; see ownimages.go.
	ImagesRecorded Kind = "images-recorded"

	// Stale replicas; see stale.go.
	BootSpare  Kind = "older-copy"       // lost or off -> recovering on the stale replica's host, generation+1
	SpareGone  Kind = "older-copy-gone"  // the stale replica can no longer be booted
	SpareFound Kind = "older-copy-found" // a host has found one that was unknown, or was thought to be unusable

	// Ask is never proposed. Decide returns it to make the leader ask whether Command.Backup can take the guest.
	Ask Kind = "ask"

	// A planned move takes two commands. Move requests it. The primary responds with FailOver once it has stopped the
	// guest and its last checkpoint is committed, or with MoveFailed.
	Move       Kind = "move"
	MoveFailed Kind = "move-failed"
	MoveTo     Kind = "move-to" // protected -> solo, generation+1: the destination needs a replica first

	MoveCancelled Kind = "move-cancelled" // an operator withdraws a move; see State.Proposal

	// Guests return to a host after its clean shutdown; see failback.go.
	FailbackScheduled Kind = "failback-scheduled" // the host is healthy; sets Node.FailbackAt
	FailbackPostponed Kind = "failback-postponed" // it no longer is; clears Node.FailbackAt
	FailbackSkipped   Kind = "failback-skipped"   // the guest does not return

	// The backup host copies the guest's disks to Command.Backup, while the guest stays protected; see seed.go.
	Seed          Kind = "seed"
	SeedCancelled Kind = "seed-cancelled"
	Seeded        Kind = "seeded" // the seed is complete, and keeps up with the commits
	SeedFailed    Kind = "seed-failed"
	SeedResumed   Kind = "seed-resumed"

	RestoreState Kind = "state-restored" // restores the protections of a saved state into an empty cluster

	Trouble Kind = "trouble" // reports a problem in the guest itself; triggers no action

	Slowed Kind = "slowed" // the guest's disk writes keep waiting for its replica; triggers no action

	// The results of the guest's service probe.
	ProbeFailed Kind = "probe-failed"
	ProbePassed Kind = "probe-passed"
	Reset       Kind = "reset" // the primary is about to reset the guest, because its probe keeps failing

	Ready Kind = "ready" // the guest runs and passes its probe, so those that depend on it may start

	RehearsalPassed Kind = "rehearsal-passed"
	RehearsalFailed Kind = "rehearsal-failed"

	// The result of comparing the replica's disks with the guest's.
	Verified        Kind = "verified"
	ReplicaMismatch Kind = "replica-mismatch"

	// The guest now shares a host with another of its anti-affinity group, or no longer does. Informational.
	Together Kind = "together"
	Apart    Kind = "apart"

	// The primary reports that a protected guest is degraded, or no longer is.
	Degraded       Kind = "degraded"
	FullyProtected Kind = "fully-protected"

	// The guest's file systems are frozen for a backup. This is recorded first, because a failover can restore the
	// guest in its frozen state.
	Freezing Kind = "freezing"
	Thawed   Kind = "thawed"

	// The guest's user has paused or resumed it.
	Suspended Kind = "suspended"
	Resumed   Kind = "resumed"

	// What hosts find in libvirt that is, or could become, a second copy of a protected guest.
	CopyFound         Kind = "copy-found"
	CopyGone          Kind = "copy-gone"
	AutostartNoted    Kind = "autostart-noted"    // libvirt's autostart is recorded, and may now be disabled
	AutostartRestored Kind = "autostart-restored" // autostart was enabled again after the protection ended
	HostBooted        Kind = "host-booted"        // the host of a lost guest, or of an off one with autostart, is back
	RunsAgain         Kind = "runs-again"         // a guest whose shutdown ended its protection was started again
	EndedAgain        Kind = "ended-again"        // such a guest has stopped again

	// Drain moves all guests and replicas off a node, and keeps new ones away. With Node.Leaving, that lasts only until
	// the node's daemon is started again. Undrain makes the node usable again.
	Drain   Kind = "drain"
	Undrain Kind = "undrain"

	// DaemonRestarting sets Node.Restarting for the daemon with Node.RunID.
	DaemonRestarting Kind = "daemon-restarting"

	Admit      Kind = "node-joined"  // a host has received its certificate
	RemoveNode Kind = "node-removed" // its certificate is no longer valid

	// Reports from external monitoring systems; see reports.go.
	HostReported Kind = "host-reported" // the host is failing
	ReportOver   Kind = "report-over"   // it has recovered

	// A host's reports about its own parts; see parts.go.
	PartFaulty  Kind = "part-faulty"  // the part is full, stalled or failed
	PartHealthy Kind = "part-healthy" // it works, or its condition is unknown
	PartRemoved Kind = "part-removed" // the host no longer uses it

	// Remote users of the API. Command.Node holds the user's "role/name", which is never a valid node name.
	AddUser    Kind = "user-added" // also replaces an existing user's certificate
	RemoveUser Kind = "user-removed"

	// Timelines, see timeline.go.
	Released     Kind = "released"      // the guest ran on its primary without hamgr: any phase but off -> solo
	Diverged     Kind = "diverged"      // it ran without hamgr on Command.Node, which is not its primary
	CopyChosen   Kind = "copy-chosen"   // an operator keeps the copy on Command.Backup
	CopySwitched Kind = "copy-switched" // off or lost -> recovering, primary = Command.Backup, generation+1

	// The guest runs, or would start, from other disks than its newest ones, or that is no longer so; see disks.go.
	DisksOlder  Kind = "older-disks"
	DisksNewest Kind = "newest-disks"

	// These only record an event. The membership itself is changed through Raft's configuration (Cluster.Manage).
	ManagerAdded   Kind = "manager-added"
	ManagerRemoved Kind = "manager-removed"

	// From now on, the managers are chosen automatically, or by an operator.
	ManagersAuto   Kind = "managers-auto"
	ManagersByHand Kind = "managers-by-hand"

	// The witness is unreachable, or is back. Without their witness, two hosts cannot survive a failure.
	WitnessSilent Kind = "witness-silent"
	WitnessHeard  Kind = "witness-heard"

	// A change of mode takes two commands. The mode in the state determines whether buffered output counts as fencing,
	// so it must not change before the primary has switched.
	WantMode Kind = "mode-wanted" // the operator's request
	SetMode  Kind = "mode"        // the primary's confirmation that it now uses WantedMode

	Change Kind = "changed" // the operator changes Options, which take effect immediately

	// Unbuffered traffic; see unbuffered.go.
	BypassRevoked  Kind = "bypass-revoked"  // the leader has all traffic buffered, to fail the guest over from a living host
	BypassRestored Kind = "bypass-restored" // the leader ends a revocation, because the guest stays on its host
	BypassClosed   Kind = "bypass-closed"   // the primary's confirmation that it buffers all traffic

	// Scale groups; see scale.go. The operator creates and removes groups, and chooses the active members. The leader
	// redistributes new flows, and the members' hosts report their progress.
	ScaleCreate    Kind = "scale-created"
	ScaleOrder     Kind = "scale-ordered"
	ScaleSplit     Kind = "scale-split"     // new flows are redistributed to the active members
	ScaleStarted   Kind = "scale-started"   // a member is running and responding
	ScaleStopped   Kind = "scale-stopped"   // a member has shut down as requested
	ScaleLost      Kind = "scale-lost"      // a member has stopped unexpectedly, or its host has failed
	ScaleMemberIs  Kind = "scale-member"    // a host has found its member in another phase than recorded
	ScaleDrained   Kind = "scale-drained"   // a member's old flows have ended or timed out
	ScaleAnnounced Kind = "scale-announced" // the visible member was announced to the network
	ScaleBusy      Kind = "scale-busy"      // a member's load has changed
	ScaleGrow      Kind = "scale-grown"     // activates one more member
	ScaleShrink    Kind = "scale-shrunk"    // deactivates one member
	ScaleRemove    Kind = "scale-removed"

	// These commands record in the event log that an operator is about to act on a guest. A stop or a reboot is also
	// kept in the state; see power.go.
	StopRequested   Kind = "stop-requested"
	RebootRequested Kind = "reboot-requested"
	GrowRequested   Kind = "grow-requested"
	ConsoleOpened   Kind = "console-opened"

	SnapshotRequested Kind = "snapshot-requested" // Cause says whether it is created, reverted to or deleted

	AlarmsTold Kind = "alarms-told" // records which alarms the leader has delivered
)
