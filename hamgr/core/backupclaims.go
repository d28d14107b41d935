package core

import (
	"fmt"
	"slices"
	"time"
)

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
