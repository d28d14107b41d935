package agent

import (
	"path/filepath"
	"testing"
)

// disk_dir does not exist before the first replica, so the capacity is that of the file system above it.
func TestRoomBeforeTheFirstReplica(t *testing.T) {
	a := newAgent(t)
	a.node.DiskDir = filepath.Join(t.TempDir(), "hamgr", "disks")
	if r := a.Room(); r.MemoryFree == 0 || r.MemoryTotal <= r.MemoryFree || r.DiskTotal == 0 || r.DiskTotal < r.DiskFree {
		t.Errorf("got %+v, want free and total amounts of memory and disk space", r)
	}
}
