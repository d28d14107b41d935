package api

import (
	"cmp"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file estimates what a plan costs: the data to copy, and the time without a replica.

// lastSyncs returns how long the sync of each guest's current replica has taken, if the events still show that.
func lastSyncs(st core.State) map[string]time.Duration {
	began, took := map[string]time.Time{}, map[string]time.Duration{}
	for _, e := range st.Events {
		switch {
		case e.Kind == core.Protect || e.Kind == core.Assign:
			began[e.Domain] = e.Time
			delete(took, e.Domain)
		case e.Kind == core.Synced && !began[e.Domain].IsZero():
			took[e.Domain] = e.Time.Sub(began[e.Domain])
			delete(began, e.Domain)
		}
	}
	return took
}

// addCosts adds what the guest's hosts have measured. The estimates are missing while its backup host has not reported.
func (w *planning) addCosts(plan *core.GuestPlan) {
	p := w.guests[plan.Domain]
	stats := cmp.Or(p.Stats, &apiv1.Stats{})
	for i := range plan.Copies {
		c := &plan.Copies[i]
		c.Disks = c.Disks || c.Host == plan.From && w.previews[plan.Domain].OwnImages
		var bytes uint64
		if c.Disks {
			bytes = stats.ReplicaDisk
		}
		if !c.Seed {
			bytes += replicatedMemory(p)
		}
		plan.CopyBytes += bytes
		if c.Seed || plan.NoReplica != "" {
			continue
		}

		took, measured := repeatSync(w.syncs[p.Domain], replicatedMemory(p)+stats.DiskCopied, bytes)
		// A comparison has read all of the disks, but may have sent nothing. Its time predicts no other sync.
		if compared := stats.Resync != nil && stats.Resync.Method == apiv1.ResyncChecksum; compared || !measured {
			took, measured = p.SyncTime(c.Disks), false
		}
		plan.ExposedSeconds += int(took.Round(time.Second).Seconds())
		plan.ExposureAtLeast = plan.ExposureAtLeast || !measured
	}
}

func replicatedMemory(p apiv1.ProtectionStatus) uint64 {
	if p.Mode == core.ModeRestart {
		return 0
	}
	return p.Memory
}

// repeatSync estimates a sync of some bytes from the guest's last one. Each sync also has a fixed cost, so the last one
// only counts if it was of a similar size.
func repeatSync(lastTook time.Duration, lastBytes, bytes uint64) (took time.Duration, measured bool) {
	ratio := float64(max(bytes, 1)) / float64(max(lastBytes, 1))
	if lastTook < time.Second || ratio < 0.5 || ratio > 2 {
		return 0, false
	}
	return time.Duration(ratio * float64(lastTook)), true
}
