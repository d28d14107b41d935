package image

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage"
)

func addInternalSnapshot(t *testing.T, path string) {
	t.Helper()
	header, err := os.ReadFile(path)
	must(t, err)
	header[63] = 1 // the number of snapshots
	must(t, os.WriteFile(path, header, 0o600))
}

func TestMergeIntoAShareSparesTheSnapshotsInItsOverlay(t *testing.T) {
	g := newOverlaidGuest(t)
	merge := func() error {
		_, err := mergeShared(t.Context(), g.host, "mover", "u", []Disk{{Target: "vdb"}, g.disk}, func() {})
		return err
	}
	if err := merge(); err == nil || strings.Contains(err.Error(), "snapshots") { // This driver has no block jobs.
		t.Fatalf("got %v without a snapshot, want an attempt to start the job", err)
	}
	addInternalSnapshot(t, g.disk.Image.Path)
	wantError(t, merge(), "virsh snapshot-delete")
}

func TestMovedOverlayStaysIfItHasSnapshots(t *testing.T) {
	for name, snapshots := range map[string]bool{"with a snapshot": true, "without one": false} {
		t.Run(name, func(t *testing.T) {
			h := moveHost(t)
			m := apiv1.MovedDisk{
				Target: "vda", From: writeImage(t, h.Images.Own+"/g1.u/3/vda.own.qcow2"), To: writeImage(t, t.TempDir()+"/new.raw"),
			}
			must(t, storage.Record(filepath.Split(m.From)))
			if writeQcow2(t, m.From, ""); snapshots {
				addInternalSnapshot(t, m.From)
			}
			startGuest(t, h, fileDisk("vda", m.To))
			if RemoveRelocated(t.Context(), h, m); (lookFor(m.From) == nil) != snapshots {
				t.Errorf("got %v for the overlay, want it to stay: %t", lookFor(m.From), snapshots)
			}
		})
	}
}
