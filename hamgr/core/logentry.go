package core

import "time"

// Command is an entry of the Raft log. Each field's comment names the kinds that use it.
type Command struct {
	Kind Kind `json:"kind"`
	// Time is the proposer's wall clock. Apply stores it, for example in Protection.Since, and Decide compares stored
	// times with the leader's clock. Clock skew therefore affects backoffs and timeouts. Fencing relies on generations
	// and leases, never on Time.
	Time   time.Time `json:"time"`
	Domain string    `json:"domain,omitempty"`
	// Generation is the protection's expected generation. For Unprotect, zero matches any. For RegisterNode, it is the
	// highest generation that the host has recorded locally.
	Generation uint64 `json:"generation,omitempty"`
	// Backup names a host, whose meaning depends on the kind:
	//
	//   - Assign: the new backup host
	//   - Restart: the host on which to boot the guest
	//   - BootSpare, SpareGone: the host of the stale replica
	//   - GoSolo: the backup host, if it has refused or failed
	//   - GiveBack: the current primary, if the guest may have run there
	//   - RunsUnflushed: the previous primary
	Backup string `json:"backup,omitempty"`
	Cause  string `json:"cause,omitempty"`
	// Trigger is copied to the event of a command that gives a guest a new owner. See State.WithTrigger.
	Trigger Trigger `json:"trigger,omitzero"`
	// Node is the node that registers in RegisterNode. The other commands about a node mostly use only its name.
	Node       *Node       `json:"node,omitempty"`
	Protection *Protection `json:"protection,omitempty"` // Protect; Resized uses only the guest's size, disks or networks
	Options    *Options    `json:"options,omitempty"`    // Change
	Definition string      `json:"definition,omitempty"` // Protect, Change: stored in State.Definitions
	// Certificate is the fingerprint of the newly valid certificate, for Admit and AddUser.
	Certificate string `json:"certificate,omitempty"`
	Renews      bool   `json:"renews,omitempty"` // Admit: the host with Node.ID is already a node
	Mode        Mode   `json:"mode,omitempty"`   // WantMode, SetMode

	Revokes bool      `json:"revokes,omitempty"` // Admit, RemoveNode: add the node's old certificate to State.Revoked
	Expires time.Time `json:"expires,omitzero"`  // AddUser: when the certificate expires

	Scale *ScaleStep `json:"scale,omitempty"` // the Scale kinds; Domain is the group's name

	Alarms string `json:"alarms,omitempty"` // AlarmsTold: stored in State.Alarms

	Report *Report `json:"report,omitempty"` // HostReported, ReportOver

	Part *Part `json:"part,omitempty"` // PartFaulty, PartHealthy, PartRemoved

	Verification *Verification `json:"verification,omitempty"` // Verified, ReplicaMismatch

	OverdueAfter time.Duration `json:"overdue_after_ns,omitempty"` // BackupSucceeded, BackupFailed
	BackupPlace  BackupPlace   `json:"backup_place,omitzero"`      // BackupSucceeded
	BackupClaim  *BackupClaim  `json:"backup_claim,omitempty"`     // BackupClaimed

	// Spare is the stale replica that was found (SpareFound), or from which the guest failed to boot (GiveBack). For
	// BootSpare, it is set if the replica is on the previous primary.
	Spare *Spare `json:"spare,omitempty"`

	MissingImage string `json:"missing_image,omitempty"` // DisksOlder, DisksNewest: the new Remarks.MissingImage
	Edited       bool   `json:"edited,omitempty"`        // DisksOlder, DisksNewest: the new Remarks.Edited

	// Closes, for BypassClosed, is the Bypass.Closing that the primary confirms.
	Closes uint64 `json:"closes,omitempty"`

	// RestorePlan is for RestoreState, whose Generation is the State.GenerationFloor that the plan was made for.
	RestorePlan *RestorePlan `json:"restore_plan,omitempty"`
	// CannotEmit, for FailOver, Restart and MarkLost, means that the primary cannot send even unbuffered output,
	// because its lease has expired or its QEMU has exited.
	CannotEmit bool `json:"cannot_emit,omitempty"`
	// HostDown is copied to the event of a FailOver. For RemoveNode, it means that the host is permanently gone, and is
	// removed regardless of its guests.
	HostDown bool `json:"host_down,omitempty"`
	// Planned, for FailOver, means that this is the response to Move, and for Seed that a move follows. For
	// RunsUnflushed, it means that the disks were known to be slow before the handover, so they need not be stalled.
	// For Ask, it requests a test start.
	Planned bool `json:"planned,omitempty"`
	// Paused, for a planned FailOver, means that the guest waits in the memory of its primary, and was not shut down.
	Paused  bool `json:"paused,omitempty"`
	Stopped bool `json:"stopped,omitempty"` // GiveBack, MarkLost: the primary confirms that no copy runs there
	// Provisional, for FailOver, makes the new primary wait for its confirmation. For GiveBack, it means that the
	// command is valid only until then.
	Provisional bool `json:"provisional,omitempty"`
	// KeepsDisks makes the previous primary the resync source after a planned FailOver.
	KeepsDisks bool `json:"keeps_disks,omitempty"`
	// KeepsCopy, for GoSolo and GiveBack, records that the host which loses its role has a copy worth continuing.
	KeepsCopy bool `json:"keeps_copy,omitempty"`
	// Orderly, for GoSolo, means that the backup host is healthy and will flush its replica. It stays the resync source
	// across a reboot. If the flush did not happen after all, the resync compares checksums.
	Orderly bool `json:"orderly,omitempty"`

	Power *Power `json:"power,omitempty"` // StopRequested, RebootRequested, Rebooted, PowerAbandoned
	// KeepsReboot, for ShutDown, means that the guest has powered itself off during a requested reboot.
	KeepsReboot bool `json:"keeps_reboot,omitempty"`
	// Reverts, for ShutDown, means that hamgr snapshot revert has stopped the guest, and runs it again.
	Reverts bool `json:"reverts,omitempty"`

	// Once makes Apply ignore a repetition of this report; see repeats.go.
	Once bool `json:"once,omitempty"`

	Keep bool `json:"keep,omitempty"` // keep the event in the long-term history; see history.go
	// KeepEarlier is the number of events that State.Earlier should keep.
	KeepEarlier int `json:"keep_earlier,omitempty"`

	Home string `json:"home,omitempty"` // Move, MoveTo, Seed: the new Order.Home; empty leaves it unchanged

	// Consent limits the work that Drain, Move, MoveTo or a planned Seed requests. That of a drain adds to what has
	// been accepted for the same drain before. Without it, the work is not limited.
	Consent *Consent `json:"consent,omitempty"`
	// LiveOnly, for the Move of a drain or a rescue, forbids a reboot. NeedsReboot, for MoveFailed, means that only
	// this was in the way.
	LiveOnly    bool `json:"live_only,omitempty"`
	NeedsReboot bool `json:"needs_reboot,omitempty"`
	// Rescue, for Move, means that the leader withdraws the move if it no longer helps.
	Rescue bool `json:"rescue,omitempty"`
	// Displaced, for Move, means that the only reason is a clean shutdown of the primary, and that the guest is to return:
	// to that host, unless it already waits for another. Failback marks the commands that start, continue and cancel
	// the move back; see failback.go.
	Displaced bool `json:"displaced,omitempty"`
	Failback  bool `json:"failback,omitempty"`

	DisksSince uint64 `json:"disks_since,omitempty"` // Diverged; RunsUnflushed: the replica's generation

	Inventory *Inventory `json:"inventory,omitempty"` // RegisterNode: only in old logs, see inherited.go
	SkipTo    uint64     `json:"skip_to,omitempty"`   // Assign: only in old logs; the lowest next generation

	// LeavesNewer, for Restart, BootSpare and DisksOlder, means that the guest is started from older disks than its
	// newest ones, which must be kept.
	LeavesNewer bool `json:"leaves_newer,omitempty"`
	// Complete, with LeavesNewer, means that the guest's disks are kept only in case they have changed while it was off.
	Complete bool `json:"complete,omitempty"`

	ImageHost *ImageHost `json:"image_host,omitempty"` // ImagesRecorded
	// Origins, for ImagesRecorded, is that host's report for Protection.OriginsAfter.
	Origins map[string]Origin `json:"origins,omitempty"`
}
