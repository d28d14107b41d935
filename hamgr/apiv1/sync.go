package apiv1

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// FirstCopy is the progress of a guest's initial sync.
type FirstCopy struct {
	State   CopyState        `json:"state"`
	Percent int              `json:"percent"`         // set while State is Copying
	Cause   string           `json:"cause,omitempty"` // why the sync failed
	Guest   ProtectionStatus `json:"guest"`           // the guest's current status
	AsOf    `json:"as_of"`   // changes with State and Percent
}

// CopyState is the state of an initial sync.
type CopyState string

// The states of an initial sync. CopyDone, CopyFailed and CopyLost are final.
const (
	Copying    CopyState = "copying"
	CopyDone   CopyState = "protected"
	CopyNext   CopyState = "next"   // it failed, and a sync to another backup host has started; follow that one
	CopyFailed CopyState = "failed" // it failed, and no other host is available; unprotect the guest to clean up
	CopyLost   CopyState = "lost"   // the guest was lost before it was protected
)

// NextBackupWithin is how long the cluster may take to choose another backup host after a failed sync. It does so
// immediately, or when it hears again from a host that it suspected.
const NextBackupWithin = 3 * time.Second

// WatchFirstCopy returns a function that evaluates an initial sync in successive statuses of the guest. began is the
// protection as it was when that sync started.
func WatchFirstCopy(began core.Protection) func(ProtectionStatus) FirstCopy {
	var withoutBackup stopwatch
	return func(now ProtectionStatus) FirstCopy {
		c := FirstCopy{State: Copying, Guest: now}
		switch {
		case now.Phase == core.Protected, now.Phase == core.Off: // A shutdown does not end the protection.
			c.State = CopyDone
		case now.Phase == core.Lost:
			c.State, c.Cause = CopyLost, now.Reason
		case now.Phase == core.Recovering: // The sync finished and a failover began between two calls.
		case now.Phase == core.Syncing && now.Generation == began.Generation:
			if now.Stats != nil {
				c.Percent = now.Stats.SyncPercent
			}
		default:
			c.Cause = cmp.Or(now.Refused[began.Backup], now.Reason)
			waited := withoutBackup.atLeast(NextBackupWithin, true)
			if began.Pinned == "" && now.Phase == core.Syncing {
				c.State = CopyNext
			} else if began.Pinned != "" || waited {
				c.State = CopyFailed
			}
		}
		c.AsOf = digest(c.State, c.Percent)
		return c
	}
}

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
