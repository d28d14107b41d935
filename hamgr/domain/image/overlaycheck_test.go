package image

import (
	"os"
	"testing"
	"time"
)

func (g *returnedGuest) wantUntouchedImage() {
	g.t.Helper()
	if images, _ := OwnImages(g.host, g.note.UUID); images["vda"].Mixed {
		g.t.Error("got an image into which a merge has begun, want it untouched")
	}
}

func TestMergeSparesTheSnapshotsInAnOverlay(t *testing.T) {
	g := newReturnedGuest(t)
	_, err := PlanReturn(t.Context(), g.host, g.inspect())
	must(t, err)

	header, err := os.ReadFile(g.note.Overlay)
	must(t, err)
	header[63] = 1 // the number of snapshots
	must(t, os.WriteFile(g.note.Overlay, header, 0o600))
	_, err = PlanReturn(t.Context(), g.host, g.inspect())
	wantError(t, err, "virsh snapshot-delete")
	wantError(t, Return{Guest: "mover", UUID: g.note.UUID}.Run(t.Context(), g.host), "virsh snapshot-delete")
	g.wantUntouchedImage()
}

func TestMergeAfterAnExternalSnapshotWasDeleted(t *testing.T) {
	g := newReturnedGuest(t)
	session := func(top string) {
		must(t, RecordOwn(t.Context(), g.host, g.inspect(), []Disk{{Target: "vda", Image: Image{Path: top, Format: "qcow2"}}}, 0))
	}
	session(writeImage(t, realTempDir(t)+"/mover.snapshot"))
	wantError(t, BeginMerge(t.Context(), g.host, g.note.UUID, "vda"), "not set aside")

	session(g.note.Overlay)
	must(t, BeginMerge(t.Context(), g.host, g.note.UUID, "vda"))
}

func TestAutomaticMergeDoesNotFillTheStorage(t *testing.T) {
	g := newReturnedGuest(t)
	g.changeOwn(func(o *Own) { o.Size = 1 << 20 })
	setFreeBytes(t, 1)

	wantError(t, Return{Guest: "mover", UUID: g.note.UUID, Limit: time.Minute}.Run(t.Context(), g.host), "could fill")
	g.wantUntouchedImage()
}
