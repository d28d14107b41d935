package agent

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
)

// TestRoomBeforeTheFirstReplica: the directory for disks is not there yet, and its file system is.
func TestRoomBeforeTheFirstReplica(t *testing.T) {
	a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: filepath.Join(t.TempDir(), "hamgr", "disks"), Log: slog.New(slog.DiscardHandler)}, noCluster{}))
	if r := a.Room(); r.MemoryFree == 0 || r.MemoryTotal <= r.MemoryFree || r.DiskTotal == 0 || r.DiskTotal < r.DiskFree {
		t.Errorf("%+v", r)
	}
}
