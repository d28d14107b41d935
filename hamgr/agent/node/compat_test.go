package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestDeprecatedDirectoryHelpers(t *testing.T) {
	guest := filepath.Join(t.TempDir(), "web.1.uuid")
	replica := filepath.Join(guest, "7")
	check.Must(t, os.MkdirAll(filepath.Join(guest, "8"), 0o700))
	disks, err := storage.CreateDisks(replica, "session", []wire.Disk{{Target: "vda", Size: 1 << 20}})
	check.Must(t, err)
	defer disks.Close()
	if got := ReplicaDirs(guest); !slices.Equal(got, []string{replica}) || DiskGeneration(replica) != 7 {
		t.Errorf("got the replicas %v among %v, want only %s", got, InDir(guest), replica)
	}
	if name, uuid, ok := GuestOf(guest); name != "web.1" || uuid != "uuid" || !ok {
		t.Errorf("got the guest %q with UUID %q, want web.1 and uuid", name, uuid)
	}
}
