package apiv1

import (
	"cmp"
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
