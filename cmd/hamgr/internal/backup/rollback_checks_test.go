package backup

import "testing"

func TestRollbackRefusesTheBackupOfAnotherGuest(t *testing.T) {
	h := newBackupHost(t)
	h.want(0, "backup web1 DIR")
	h.want(4, "rollback web1 DIR --yes --disks DIR", "the backup is of an earlier guest named web1")
}
