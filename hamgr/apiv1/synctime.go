package apiv1

import (
	"cmp"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// maxSyncRate is about the most that one encrypted connection carries, in bytes per second.
	maxSyncRate = 1 << 30
	// syncStartup is the usual time that a sync takes before and after it copies data.
	syncStartup = 2 * time.Second
)

// SyncTime estimates how long the guest is without a replica during one sync, with or without a copy of its disks. It
// returns 0 if the guest's backup host has not reported what it holds.
func (p ProtectionStatus) SyncTime(withDisks bool) time.Duration {
	if p.Stats == nil || p.Disks && p.Stats.ReplicaDisk == 0 {
		return 0
	}
	var bytes uint64
	if p.Mode != core.ModeRestart {
		bytes = p.Memory
	}
	if withDisks {
		bytes += p.Stats.ReplicaDisk
	}
	seconds := float64(bytes) / float64(min(cmp.Or(p.Stats.SyncLimit, maxSyncRate), maxSyncRate))
	return syncStartup + time.Duration(seconds*float64(time.Second))
}
