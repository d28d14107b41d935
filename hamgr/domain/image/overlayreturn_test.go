package image

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// returnedGuest has come back to its own host, and runs on an overlay on top of its set-aside image.
type returnedGuest struct {
	*libvirt.Domain
	t    *testing.T
	host *virt.Host
	own  Own
	note mergeNote
}

func newReturnedGuest(t *testing.T) *returnedGuest {
	g := &returnedGuest{t: t, host: moveHost(t)}
	path := writeImage(t, realTempDir(t)+"/mover.img")
	g.Domain = startGuest(t, g.host, strings.Replace(fileDisk("vda", path), "<source", "<driver type='raw'/><source", 1))
	i := g.inspect()
	must(t, RecordOwn(t.Context(), g.host, i, []Disk{{Target: "vda", Image: Image{Path: path, Format: "raw"}}}, 0))
	must(t, g.Destroy())
	elsewhere := domainFromXML(t, "<devices>"+fileDisk("vda", "/disks/mover.u/1/vda.raw")+"</devices>")
	must(t, SetAside(t.Context(), g.host, i.UUID, Departure{Now: elsewhere, Holds: func() bool { return true }}))
	images, err := OwnImages(g.host, i.UUID)
	must(t, err)
	g.own = images["vda"]

	g.note = mergeNote{Guest: i.Name, UUID: i.UUID, Target: "vda", Base: g.own.Aside, Format: "raw"}
	g.note.Overlay = g.addOverlay("2")
	g.define(g.note.Overlay, "qcow2")
	must(t, g.Create())
	_, err = CheckNewest(t.Context(), g.host, i.Name, LastRun{Host: "h1", Generation: 3}, "h1", true)
	must(t, err)
	must(t, AcknowledgeReplaced(t.Context(), g.host, i.Name))
	return g
}

func (g *returnedGuest) addOverlay(generation string) string {
	path := writeImage(g.t, filepath.Join(g.host.Images.Own, "mover."+g.note.UUID, generation, storage.OwnOverlayName("vda")))
	must(g.t, os.WriteFile(path, qcow2.Header{BackingFile: g.own.Aside, BackingFormat: "raw"}.Bytes(), 0o600))
	must(g.t, os.Truncate(path, 4096))
	must(g.t, storage.RecordBase(path, storage.BaseRecord{BaseVersion: g.own.Version}))
	return path
}

func (g *returnedGuest) inspect() virt.Info {
	i, err := g.host.Inspect(g.t.Context(), "mover")
	must(g.t, err)
	return i
}

func (g *returnedGuest) define(path, format string) {
	text, tree, err := g.host.ReadDefinition(g.t.Context(), "mover")
	must(g.t, err)
	SetSource(tree.Devices("disk")[0], Image{Path: path, Format: format})
	must(g.t, g.host.Redefine(g.t.Context(), "mover", text, tree.String()))
}

// crashAt merges up to a stage, and stops the guest.
func (g *returnedGuest) crashAt(stage mergeStage) {
	ctx := g.t.Context()
	disk := Disk{Target: "vda", Image: Image{Path: g.note.Overlay}, Backing: &Image{Path: g.own.Aside}}
	must(g.t, whileMerging(ctx, "mover", disk, func() error {
		return errors.Join(g.note.create(g.host), BeginMerge(ctx, g.host, g.note.UUID, "vda"),
			os.WriteFile(g.own.Aside, []byte("merged data"), 0o600), g.note.advance(ctx, g.host, storageid.WorkPatience, stage))
	}, func() bool { return false }))
	must(g.t, g.Destroy())
}

func TestStartAfterACrashInEachStepOfAMerge(t *testing.T) {
	pivot := func(g *returnedGuest) { g.define(g.own.Aside, "raw") }
	giveBack := func(g *returnedGuest) {
		_, err := GiveBack(g.t.Context(), g.host, g.note.UUID, "vda", false)
		must(g.t, err)
	}
	complete := func(g *returnedGuest) { must(g.t, g.note.complete(g.t.Context(), g.host, diskState{})) }
	for name, c := range map[string]struct {
		stage    mergeStage
		then     func(*returnedGuest)
		returned bool
	}{
		"while copying":                     {stageStarted, nil, false},
		"before the pivot":                  {stagePivoting, nil, false},
		"before the pivot is recorded":      {stagePivoting, pivot, true},
		"with libvirt's definition lost":    {stageSwitched, nil, true},
		"before the image has its name":     {stageSwitched, pivot, true},
		"before the definition is replaced": {stageSwitched, giveBack, true},
		"before the note is removed":        {stageSwitched, complete, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			if g.crashAt(c.stage); c.then != nil {
				c.then(g)
			}
			must(t, SettleBeforeStart(t.Context(), g.host, "mover", g.note.UUID))
			must(t, CheckBasesOf(t.Context(), g.host, "mover"))

			want := Image{Path: g.note.Overlay, Format: "qcow2"}
			if c.returned {
				want = Image{Path: g.own.Path, Format: "raw"}
			}
			report, err := CheckNewest(t.Context(), g.host, "mover", LastRun{Host: "h1", Generation: 3}, "h1", false)
			must(t, err)
			defined := writableImages(g.inspect().Domain)["vda"]
			if defined != want || report.Disks[0].Newest != want.Path || report.Problem() != "" || report.Replaced {
				t.Errorf("got the definition %+v and the report %+v, want %+v in both", defined, report, want)
			}

			_, overlayErr := os.Stat(g.note.Overlay)
			_, imageErr := os.Stat(g.own.Path)
			notes, err := mergeNotes(g.host, "")
			if (overlayErr != nil) != c.returned || (imageErr == nil) != c.returned || len(notes) > 0 || err != nil {
				t.Errorf("got the overlay: %v, the image: %v, the notes %v and %v, want only %s",
					overlayErr, imageErr, notes, err, want.Path)
			}
		})
	}
}

func TestImageWithAPartOfAMergeIsNotOffered(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stageStarted)
	must(t, SettleBeforeStart(t.Context(), g.host, "mover", g.note.UUID))
	must(t, CheckBasesOf(t.Context(), g.host, "mover"))
	must(t, os.Chtimes(g.own.Aside, baseTime, baseTime))

	if err := CheckBasesOf(t.Context(), g.host, "mover"); !isBaseChanged(err) || strings.Contains(err.Error(), "--keep-older") {
		t.Errorf("got %v, want a changed base without the advice to boot it", err)
	}
	wantError(t, LeaveChangedOverlays(t.Context(), g.host, "mover"), "no disk on its own")
}

func TestMergeSparesAnotherCopyOnTheSameImage(t *testing.T) {
	g := newReturnedGuest(t)
	plan, err := PlanReturn(t.Context(), g.host, g.inspect())
	if err != nil || len(plan) != 1 || plan[0].To != g.own.Path {
		t.Fatalf("got %+v and %v, want a merge into %s", plan, err, g.own.Path)
	}

	diverged := g.addOverlay("1")
	_, err = PlanReturn(t.Context(), g.host, g.inspect())
	wantError(t, err, diverged)
	wantError(t, Return{Guest: "mover", UUID: g.note.UUID}.Run(t.Context(), g.host), diverged)
	if images, _ := OwnImages(g.host, g.note.UUID); images["vda"].Mixed {
		t.Error("got an image into which a merge has begun, want it untouched")
	}
}

func TestOverlayOfARunningGuestIsNeverDeleted(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stageSwitched)
	must(t, g.Create())
	wantError(t, SettleMerges(t.Context(), g.host), "which is outdated")
	_, err := os.Stat(g.note.Overlay)
	must(t, err)
}

// The deadline is relative to the start of a synctest bubble.
func TestJobWithADeadlineNeverLimitsTheGuest(t *testing.T) {
	deadline := time.Date(2000, 1, 1, 0, 0, 30, 0, time.UTC)
	for name, c := range map[string]struct {
		writes, left float64
		want         error
	}{
		"little data and a light writer": {50, 1000, nil},
		"too much data":                  {0, 4000, ErrTooLong},
		"a writer as fast as the job":    {100, 1000, ErrTooLong},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBusyGuest(t, "")
			g.writes, g.speed, g.left = c.writes, 100, c.left
			err := g.finish(blockJob{deadline: deadline})
			if !errors.Is(err, c.want) || g.lowestLimit > 0 || err != nil && g.done > 2*paceWindow.Seconds()*g.speed {
				t.Errorf("got %v and the limit %d after %v units, want %v, soon and without a limit", err, g.lowestLimit, g.done, c.want)
			}
		})
	}
}
