package core

import (
	"fmt"
	"time"
)

// The commands that record the result of hamgr backup.
const (
	BackupSucceeded Kind = "backup-succeeded"
	BackupFailed    Kind = "backup-failed"
)

// MaxOverdueAfter is the largest value of BackupHistory.OverdueAfter.
const MaxOverdueAfter = 366 * 24 * time.Hour

// BackupHistory is what the cluster knows about the backups that hamgr backup has made of a guest.
type BackupHistory struct {
	Succeeded    time.Time     `json:"succeeded,omitzero"`         // when the last successful backup finished
	Failed       string        `json:"failed,omitempty"`           // why the last backup failed
	OverdueAfter time.Duration `json:"overdue_after_ns,omitempty"` // the longest acceptable time without a backup
	Newest       BackupPlace   `json:"newest,omitzero"`            // where the last successful backup is, if known
	Claim        BackupClaim   `json:"claim,omitzero"`             // of the latest scheduled backup
}

// BackupPlace says where a backup was written.
type BackupPlace struct {
	Node string `json:"node"`
	Path string `json:"path"`
}

// Problem describes a failed or overdue backup. It is empty if there is none.
func (h BackupHistory) Problem(now time.Time) string {
	switch {
	case h.Failed != "":
		return "the last backup failed: " + h.Failed
	case h.OverdueAfter > 0 && !h.Succeeded.IsZero() && now.Sub(h.Succeeded) > h.OverdueAfter:
		return fmt.Sprintf("a backup is overdue: the last one finished at %s, more than %v ago",
			h.Succeeded.UTC().Format(time.RFC3339), h.OverdueAfter)
	}
	return ""
}

// noteBackup records the result of a backup. Only failures and the first success after one are events, because
// nightly backups of many guests would otherwise displace the other events.
func noteBackup(_ *State, p *Protection, c Command) (Event, bool, error) {
	news := c.Kind == BackupFailed || p.Backups.Failed != ""
	p.Backups.OverdueAfter = c.OverdueAfter
	if c.Kind == BackupFailed {
		p.Backups.Failed = c.Cause
	} else {
		p.Backups.Succeeded, p.Backups.Failed, p.Backups.Newest = c.Time, "", c.BackupPlace
	}
	return Event{Node: p.Primary}, news, nil
}
