package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestRollbackRefusesTheBackupOfAnotherGuest(t *testing.T) {
	h := newBackupHost(t)
	h.want(0, "backup web1 DIR")
	h.want(4, "rollback web1 DIR --yes --disks DIR", "the backup is of an earlier guest named web1")
}

func TestSlowTrialDoesNotBlameTheBackup(t *testing.T) {
	for want, cause := range map[string]error{
		"could not be tested": fmt.Errorf("libvirt did not respond in time: %w", context.DeadlineExceeded),
		"could not start":     errors.New("unsupported machine type"),
	} {
		if got := (&rollback{backupJob: &backupJob{}}).cannotStart(cause).Error(); !strings.Contains(got, want) {
			t.Errorf("%v: got %q, want %q", cause, got, want)
		}
	}
}
