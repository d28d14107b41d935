package core

import (
	"fmt"
	"slices"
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

// BackupClaimed is the command that takes, renews or ends the claim to a guest's scheduled backup.
const BackupClaimed Kind = "backup-claimed"

// maxBackupDirs limits Remarks.BackupDirs.
const maxBackupDirs = 4

// BackupClaim records which host makes, or has made, the latest scheduled backup of a guest. It only avoids duplicate
// work: two simultaneous backups would both be valid.
type BackupClaim struct {
	Serial  uint64    `json:"serial"` // incremented by each change
	Node    string    `json:"node"`
	Dir     string    `json:"dir"`               // the backup directory
	Run     time.Time `json:"run"`               // when the command started on Node; identifies that command
	Renewed time.Time `json:"renewed,omitzero"`  // the time of the last change
	Running bool      `json:"running,omitempty"` // the backup is queued or being written
	Done    bool      `json:"done,omitempty"`    // the backup was written
}

// claimBackup replaces the claim, unless it has changed since the proposer read it.
func claimBackup(_ *State, p *Protection, c Command) (Event, bool, error) {
	if c.BackupClaim == nil {
		return Event{}, false, fmt.Errorf("%w: %s needs a claim", ErrBadCommand, c.Kind)
	}
	if c.BackupClaim.Serial != p.Backups.Claim.Serial+1 {
		return Event{}, false, fmt.Errorf("%w: the claim to the backup of %q has changed", ErrStaleGeneration, c.Domain)
	}
	p.Backups.Claim = *c.BackupClaim
	p.Backups.Claim.Renewed = c.Time
	if claim := p.Backups.Claim; claim.Done {
		others := slices.DeleteFunc(slices.Clone(p.BackupDirs), func(w BackupClaim) bool { return w.Dir == claim.Dir })
		p.BackupDirs = slices.Concat(others[max(0, len(others)+1-maxBackupDirs):], []BackupClaim{claim})
	}
	return Event{}, false, nil
}
