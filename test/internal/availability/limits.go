package availability

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Kind names a row of the table. The faults in internal/catalogue refer to these names.
type Kind string

// The kinds of fault, from the point of view of one guest.
const (
	PrimaryFails      Kind = "primary-fails"
	PrimaryCutOff     Kind = "primary-cut-off"
	ProcessFails      Kind = "process-fails"
	DaemonDown        Kind = "daemon-down"
	DaemonRestarts    Kind = "daemon-restarts"
	NewHostCutOff     Kind = "new-host-cut-off"
	LinksFlap         Kind = "links-flap"
	PlannedMove       Kind = "planned-move"
	PrimaryDiskFails  Kind = "primary-disk-fails"
	StorageStalls     Kind = "storage-stalls"
	BackupFails       Kind = "backup-fails"
	BackupDiskStalls  Kind = "backup-disk-stalls"
	BadLink           Kind = "bad-link"
	MemoryShort       Kind = "memory-short"
	FirewallReload    Kind = "firewall-reload"
	Unrelated         Kind = "unrelated"
	Routine           Kind = "routine"
	GuestNetworkFails Kind = "guest-network-fails"
	SwitchReboots     Kind = "switch-reboots"
	StateDiskFails    Kind = "state-disk-fails"
	GuestStops        Kind = "guest-stops"
	Several           Kind = "several"
)

// in returns the row that applies to a guest in the given mode.
func (k Kind) in(mode core.Mode) Kind {
	if k == DaemonDown && mode != core.ModeRestart {
		return ProcessFails
	}
	return k
}

// Known reports whether the table has a row for the kind.
func (k Kind) Known() bool {
	_, ok := limits[k]
	return ok
}

var limits = map[Kind]Limit{
	PrimaryFails: {
		Fault:   "The primary loses power, or QEMU crashes",
		Silence: 3 * time.Second, Recovery: FailOver,
	},
	PrimaryCutOff: {
		Fault:   "The primary loses the management network",
		Silence: 7 * time.Second, Recovery: FailOver,
	},
	ProcessFails: {
		Fault:   "On the primary, QEMU hangs, or hamgr hangs or crashes",
		Silence: 15 * time.Second, Recovery: FailOver,
	},
	DaemonDown: {
		Fault:   "hamgr exits on the primary of a guest in `restart` mode",
		Silence: 65 * time.Second, Recovery: FailOver,
	},
	DaemonRestarts: {
		Fault:   "hamgr is restarted with `systemctl restart`, alone or with libvirt",
		Silence: 3 * time.Second, Recovery: Stay,
	},
	NewHostCutOff: {
		Fault:   "A guest has moved, and its new host loses the guests' network",
		Silence: 5 * time.Second, PlusDuration: true, Recovery: FailOver,
	},
	LinksFlap: {
		Fault:   "The primary loses all networks for less than 1 s",
		Silence: 4 * time.Second, Recovery: KeepMemory,
	},
	PlannedMove: {
		Fault:   "The primary is shut down, or the guest is moved",
		Silence: 5 * time.Second, Recovery: FailOver,
	},
	PrimaryDiskFails: {
		Fault:   "The primary's disk is full, stalls or fails",
		Silence: 15 * time.Second, PlusDuration: true, Recovery: FailOver,
	},
	StorageStalls: {
		Fault:   "The disks of both hosts are slow or stall",
		Silence: 5 * time.Second, PlusDuration: true, Recovery: KeepMemory,
	},
	BackupFails: {
		Fault:   "The backup host, its network or the replica fails",
		Silence: 7 * time.Second, Recovery: Stay,
	},
	BackupDiskStalls: {
		Fault:   "The backup host's disk stalls",
		Silence: 5 * time.Second, Recovery: Stay,
	},
	BadLink: {
		Fault:   "The replication link slows to 4 Mbit/s, or loses 5% of packets",
		Silence: 5 * time.Second, Recovery: Stay,
	},
	MemoryShort: {
		Fault:   "A host with a replica runs out of memory",
		Silence: 7 * time.Second, Recovery: Stay,
	},
	FirewallReload: {
		Fault:   "A firewall passes only established flows for 2 s, as during a reload",
		Silence: 2 * time.Second, Recovery: Stay,
	},
	Unrelated: {
		Fault:   "Another host fails, or libvirt restarts",
		Silence: 3 * time.Second, Recovery: Stay,
	},
	Routine: {
		Fault:   "A backup or rehearsal runs, or the guest is redefined",
		Silence: 3 * time.Second, Recovery: Stay,
	},
	GuestNetworkFails: {
		Fault:   "The primary loses only the guests' network",
		Silence: 5 * time.Second, PlusDuration: true, Recovery: FailOver,
	},
	StateDiskFails: {
		Fault:   "The primary's disk with hamgr's state fails",
		Silence: 15 * time.Second, Recovery: FailOver,
	},
	SwitchReboots: {
		Fault:   "All hosts lose the guests' network",
		Silence: 3 * time.Second, PlusDuration: true, Recovery: Stay,
	},
	GuestStops: {
		Fault:   "The guest is suspended or shut down, or its kernel panics",
		Silence: 7 * time.Second, PlusDuration: true, Recovery: Reboot,
	},
	Several: {
		Fault:   "Several faults overlap",
		Silence: 180 * time.Second, PlusDuration: true, Recovery: Reboot,
	},
}
