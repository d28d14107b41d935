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
	before := freeBytes
	t.Cleanup(func() { freeBytes = before })
	freeBytes = func(string) (uint64, error) { return 1, nil }

	wantError(t, Return{Guest: "mover", UUID: g.note.UUID, Limit: time.Minute}.Run(t.Context(), g.host), "could fill")
	g.wantUntouchedImage()
}

func TestSpaceForAMerge(t *testing.T) {
	g := newReturnedGuest(t)
	before := freeBytes
	t.Cleanup(func() { freeBytes = before })
	written, _ := UsageOf(t.Context(), []string{g.note.Overlay})
	used, _ := UsageOf(t.Context(), []string{g.own.Aside})

	for name, c := range map[string]struct {
		own  Own
		free uint64
		fits bool
	}{
		"half of the free space":    {Own{Format: "qcow2"}, 2 * written, true},
		"more than half":            {Own{Format: "qcow2"}, 2*written - 2, false},
		"a sparse raw image":        {Own{Format: "raw", Size: 1 << 30}, 0, false},
		"a raw image without holes": {Own{Format: "raw", Size: used}, 0, true},
		"a block device":            {Own{Format: "qcow2", Block: true}, 0, true},
	} {
		freeBytes = func(string) (uint64, error) { return c.free, nil }
		err := ownOverlay{overlay{path: g.note.Overlay, base: g.own.Aside, own: c.own}}.checkSpace(t.Context())
		if (err == nil) != c.fits {
			t.Errorf("%s: got %v, want it to fit: %v", name, err, c.fits)
		}
	}
}
