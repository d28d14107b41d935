package apiv1

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// SeedProgress is the progress of the copy of a guest's disks that precedes a drain or a move.
type SeedProgress struct {
	Percent          int `json:"percent"`
	RemainingSeconds int `json:"remaining_s,omitempty"` // an estimate; absent while it is unknown
}

// Seeding describes the guest's seed in a phrase. It is empty if there is none.
func (p ProtectionStatus) Seeding() string {
	switch {
	case p.Seed.Host == "" || p.Seed.Problem != "":
		return p.Seed.Failure()
	case p.Seed.Ready:
		return "its disks are seeded on " + p.Seed.Host
	}
	text := "seeding its disks on " + p.Seed.Host
	if p.Stats == nil || p.Stats.Seed == nil {
		return text
	}
	text += fmt.Sprintf(", %d%%", p.Stats.Seed.Percent)
	if left := p.Stats.Seed.RemainingSeconds; left > 0 {
		text += ", about " + Roughly(time.Duration(left)*time.Second) + " left"
	}
	return text
}

// seedStep changes with each SyncStep percent of the seed, which is when its progress is worth another line.
func (p ProtectionStatus) seedStep() int {
	if p.Stats == nil || p.Stats.Seed == nil {
		return 0
	}
	return p.Stats.Seed.Percent / SyncStep
}

// Roughly formats an estimated duration.
func Roughly(d time.Duration) string {
	switch {
	case d < 100*time.Second:
		return fmt.Sprintf("%.0f s", max(d.Seconds(), 1))
	case d < 100*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	}
	return fmt.Sprintf("%.1f h", d.Hours())
}

const (
	// unlimitedSyncRate is the assumed rate of a sync without a limit, in bytes per second.
	unlimitedSyncRate = 1 << 30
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
	seconds := float64(bytes) / float64(cmp.Or(p.Stats.SyncLimit, unlimitedSyncRate))
	return syncStartup + time.Duration(seconds*float64(time.Second))
}

// Seeds reports whether all nodes are new enough to seed disks.
func (s Status) Seeds() bool {
	return !slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.Level() < core.Since["Protection.seed"] })
}
