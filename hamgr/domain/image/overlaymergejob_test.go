package image

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

// mergingQEMU gives the disk vda of a guest of libvirt's test driver a job that merges it. That driver cannot start one,
// so the job exists from the first question about it.
type mergingQEMU struct {
	*libvirt.Domain
	base string

	left             uint64 // the bytes that the job never copies
	running, pivoted bool
	ended            bool
	steps            []string
	onStep           func(step string) error // may be nil
}

func newMergingQEMU(t *testing.T, h *virt.Host, d *libvirt.Domain, overlay, base string) *mergingQEMU {
	text, _, err := h.ReadDefinition(t.Context(), "mover")
	must(t, err)
	text = strings.Replace(text, "<target dev='vda'", "<alias name='ua-vda'/><target dev='vda'", 1)
	text = strings.Replace(text, "<target dev='vdb'", "<alias name='ua-vdb'/><target dev='vdb'", 1)
	must(t, errors.Join(d.Destroy(), h.Define(t.Context(), text), d.Create()))

	q := &mergingQEMU{Domain: d, base: base}
	monitor, disks, state := monitorOf, disksOf, diskStateOf
	t.Cleanup(func() { monitorOf, disksOf, diskStateOf = monitor, disks, state })
	monitorOf = func(guestHost, string) *qmp.Client {
		return qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
			return q.answer(command, overlay)
		}))
	}
	disksOf = func(ctx context.Context, _ guestHost, _, _ string) withDevices {
		return func(f func(blockDevices) error) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return f(q)
		}
	}
	diskStateOf = func(ctx context.Context, h *virt.Host, name, target string) (diskState, error) {
		now, err := state(ctx, h, name, target)
		if q.running {
			now.copyTo = q.base
		} else if q.pivoted {
			now.source = base
		}
		return now, err
	}
	return q
}

func (q *mergingQEMU) step(name string) error {
	if q.steps = append(q.steps, name); q.onStep == nil {
		return nil
	}
	return q.onStep(name)
}

func (q *mergingQEMU) failAt(step string, err error) {
	q.onStep = func(name string) error {
		if name == step {
			return err
		}
		return nil
	}
}

func (q *mergingQEMU) answer(command, overlay string) (any, error) {
	switch command {
	case "query-block":
		top := imageInfo{File: overlay, Format: "qcow2", Backing: &imageInfo{}, BackingFile: q.base}
		return []map[string]any{
			{"qdev": "ua-vda", "inserted": driveInfo{"top", top}}, {"qdev": "ua-vdb", "inserted": driveInfo{Node: "other"}},
		}, nil
	case "query-named-block-nodes":
		return json.RawMessage(`[{"node-name": "base", "drv": "raw"},
			{"node-name": "top", "drv": "qcow2", "dirty-bitmaps": [{"name": "hamgr-mark", "recording": true}]},
			{"node-name": "filter", "drv": "mirror_top", "dirty-bitmaps": [{"name": "hamgr.scanned"}]}]`), nil
	case "query-blockstats":
		return json.RawMessage(`[{"node-name": "top", "backing": {"node-name": "base"}},
			{"node-name": "filter", "parent": {"node-name": "top"}}]`), nil
	case "query-block-jobs":
		if q.running {
			return json.RawMessage(`[{"device": "commit-vda-top", "status": "ready", "ready": true}]`), nil
		}
		return []any{}, nil
	case "query-block-exports":
		return []any{}, nil
	case "transaction":
		return nil, q.step("marks")
	case "job-resume":
		return nil, q.step("release")
	case "job-cancel":
		q.running, q.ended = false, true
		return nil, q.step("cancel")
	}
	return nil, nil
}

func (q *mergingQEMU) GetBlockJobInfo(string, libvirt.DomainBlockJobInfoFlags) (*libvirt.DomainBlockJobInfo, error) {
	if q.ended {
		return &libvirt.DomainBlockJobInfo{}, nil
	}
	var err error
	if !q.running {
		q.running, err = true, q.step("start")
	}
	return &libvirt.DomainBlockJobInfo{Type: libvirt.DOMAIN_BLOCK_JOB_TYPE_ACTIVE_COMMIT, Cur: 8, End: 8 + q.left}, err
}

func (q *mergingQEMU) BlockJobAbort(_ string, flags libvirt.DomainBlockJobAbortFlags) error {
	if flags != libvirt.DOMAIN_BLOCK_JOB_ABORT_PIVOT {
		return q.step("abort")
	}
	if err := q.step("pivot"); err != nil {
		return err
	}
	q.running, q.ended, q.pivoted = false, true, true
	return nil
}

func (q *mergingQEMU) QemuMonitorCommand(request string, _ libvirt.DomainQemuMonitorCommandFlags) (string, error) {
	if strings.Contains(request, "query-block-jobs") {
		return noJobs, nil
	}
	return "", q.step("flush")
}

func (q *mergingQEMU) Suspend() error { return errors.Join(q.step("pause"), q.Domain.Suspend()) }
func (q *mergingQEMU) Resume() error  { return errors.Join(q.step("resume"), q.Domain.Resume()) }

func (q *mergingQEMU) wantSteps(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(q.steps, " "); got != want {
		t.Errorf("got the steps %q, want %q", got, want)
	}
}

func (g *returnedGuest) withQEMU() *mergingQEMU {
	return newMergingQEMU(g.t, g.host, g.Domain, g.note.Overlay, g.own.Aside)
}

func (g *returnedGuest) runReturn(ctx context.Context, limit time.Duration) error {
	return Return{Guest: "mover", UUID: g.note.UUID, Limit: limit}.Run(ctx, g.host)
}

// noteStage returns the stage of the guest's note, or "" if it has none.
func (g *returnedGuest) noteStage() (stage mergeStage) {
	notes, err := mergeNotes(g.host, g.note.UUID)
	must(g.t, err)
	for _, n := range notes {
		stage += n.stage
	}
	return stage
}

// wantDisk checks that the merge has ended, and whether the guest's disk is now its image or still the overlay.
func (g *returnedGuest) wantDisk(returned bool) {
	g.t.Helper()
	want := g.note.Overlay
	if returned {
		want = g.left().own().nameInUse()
	}
	defined := g.inspectDefinition()
	_, unusable := os.Stat(want)
	got, stage, kept := writableImages(defined)["vda"].Path, g.noteStage(), lookFor(g.note.Overlay) == nil
	if got != want || unusable != nil || stage != "" || kept == returned {
		g.t.Errorf("got the disk %s (%v), the note %q and an overlay: %t, want only %s", got, unusable, stage, kept, want)
	}
}

// addSecondDisk gives the guest another overlay on top of a set-aside image.
func (g *returnedGuest) addSecondDisk() {
	own := g.own
	own.Target, own.Aside = "vdb", writeImage(g.t, own.Aside+"-vdb")
	must(g.t, ownFile(g.host, g.note.UUID).Store(OwnRecord{Images: []Own{g.own, own}}))
	overlay := filepath.Join(filepath.Dir(g.note.Overlay), storage.OwnOverlayName("vdb"))
	writeQcow2(g.t, overlay, own.Aside)
	text, _, err := g.host.ReadDefinition(g.t.Context(), "mover")
	must(g.t, err)
	text = strings.Replace(text, "</devices>", fileDisk("vdb", overlay)+"</devices>", 1)
	must(g.t, errors.Join(g.Destroy(), g.host.Define(g.t.Context(), text), g.Create()))
}

func TestEachStepOfAMergeIsRecordedInTime(t *testing.T) {
	g := newReturnedGuest(t)
	q := g.withQEMU()
	var stages []string
	q.onStep = func(step string) error {
		if step == "resume" { // The guest waits only briefly for that record.
			check.Until(t, "the pivot is recorded", func() bool { return g.noteStage() == stageSwitched })
		}
		stages = append(stages, step+string(g.noteStage()))
		_, record, err := storage.BaseOf(g.note.Overlay)
		if own := recordedImages(t, g.host, g.note.UUID)[0]; !own.Merging || !own.Mixed || !record.Merging {
			t.Errorf("%s: got %+v and %+v, want both records to know of the merge", step, own, record)
		}
		return err
	}
	advanced := 0
	must(t, MergeIntoOwn(t.Context(), g.host, "mover", g.note.UUID, func() { advanced++ }))

	want := []string{"start.started", "marks.started", "pause.pivoting", "flush.pivoting", "pivot.pivoting", "resume.switched"}
	if !slices.Equal(stages, want) || advanced != 1 {
		t.Errorf("got the steps %q and %d reports of progress, want %q and 1", stages, advanced, want)
	}
	g.wantDisk(true)
	if got := writableImages(g.inspectDefinition())["vda"].Format; got != "raw" {
		t.Errorf("got the format %s, want that of the image", got)
	}
}

func TestAutomaticMergeReturnsTheGuest(t *testing.T) {
	g := newReturnedGuest(t)
	g.withQEMU().failAt("marks", errStepFailed) // That only costs a slower resync.
	must(t, g.runReturn(t.Context(), time.Hour))
	g.wantDisk(true)
}

func setScanAllowance(t *testing.T, d time.Duration) {
	before := scanAllowance
	t.Cleanup(func() { scanAllowance = before })
	scanAllowance = d
}

func TestMergeIsInterruptedWhileItIsBeingPrepared(t *testing.T) {
	setScanAllowance(t, 0)
	g := newReturnedGuest(t)
	g.withQEMU()
	must(t, editOwn(t.Context(), g.host, g.note.UUID, func(*ownEdit) error { // BeginMerge waits for this.
		wantError(t, g.runReturn(t.Context(), 100*time.Millisecond), ErrTooLong.Error())
		return nil
	}))
	g.wantUntouchedImage()
}

func TestMergeThatFailsIsCancelled(t *testing.T) {
	setScanAllowance(t, time.Hour)
	for name, c := range map[string]struct {
		failing, steps string
		limit          time.Duration
		left           uint64
		want           error
	}{
		"the flush fails":    {"flush", "start marks pause flush resume release abort cancel", 0, 0, errStepFailed},
		"the pivot fails":    {"pivot", "start marks pause flush pivot resume release abort cancel", time.Hour, 0, errStepFailed},
		"it would take long": {"", "start release abort cancel", time.Nanosecond, 1, ErrTooLong},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			q := g.withQEMU()
			q.left = c.left
			q.failAt(c.failing, errStepFailed)
			if err := g.runReturn(t.Context(), c.limit); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			q.wantSteps(t, c.steps)
			g.wantDisk(false)
			if _, record, err := storage.BaseOf(g.note.Overlay); !record.Merging || err != nil {
				t.Errorf("got %+v and %v, want QEMU's later writes to the image to be excused", record, err)
			}
		})
	}
}

func TestMergeIsCancelledWhenTheDaemonStops(t *testing.T) {
	g := newReturnedGuest(t)
	g.addSecondDisk()
	q := g.withQEMU()
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	q.onStep = func(string) error { stop(errTimeout); return nil }

	if err := g.runReturn(ctx, time.Hour); !errors.Is(err, errTimeout) || strings.Contains(err.Error(), "vdb") {
		t.Errorf("got %v, want the cause of the interruption, and no attempt with the other disk", err)
	}
	q.wantSteps(t, "start release abort cancel")
	g.wantDisk(false)
}

func TestWhichFailuresEndTheMergesOfAllDisks(t *testing.T) {
	for failure, goesOn := range map[error]bool{ErrTooLong: false, errStepFailed: true} {
		t.Run(failure.Error(), func(t *testing.T) {
			g := newReturnedGuest(t)
			g.addSecondDisk()
			g.withQEMU().failAt("start", failure)
			if err := g.runReturn(t.Context(), 0); !errors.Is(err, failure) || strings.Contains(err.Error(), "vdb") != goesOn {
				t.Errorf("got %v, want an attempt with the other disk: %t", err, goesOn)
			}
		})
	}
}

func TestMergeDoesNotBegin(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*returnedGuest)
		err    string
	}{
		"without a QEMU":       {func(*returnedGuest) {}, "virDomainQemuMonitorCommand"},
		"beside another job":   {func(g *returnedGuest) { g.withQEMU().running = true }, "busy with another block job"},
		"over a changed image": {func(g *returnedGuest) { g.withQEMU(); must(g.t, os.Truncate(g.own.Aside, 1)) }, "has changed below"},
		"over an image that differs from its own record": {func(g *returnedGuest) {
			g.withQEMU()
			changeRecordedImage(g.t, g.host, g.note.UUID, func(o *Own) { o.Version.Size++ })
		}, "has changed since it was set aside"},
		"without a note": {func(g *returnedGuest) {
			g.withQEMU()
			must(g.t, os.Symlink("missing/dir", filepath.Join(g.host.Images.Own, mergeNotesDir)))
		}, "store "},
		"without the earlier notes": {func(g *returnedGuest) {
			newFile(g.t, filepath.Join(g.host.Images.Own, mergeNotesDir))
		}, "not a directory"},
		"without the overlay":        {func(g *returnedGuest) { must(g.t, os.Remove(g.note.Overlay)) }, "no such file"},
		"without the image's format": {func(g *returnedGuest) { g.forgetFormat() }, "does not name the format"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			c.change(g)
			wantError(t, g.runReturn(t.Context(), 0), c.err)
			g.wantUntouchedImage()
		})
	}
}

func TestNextDaemonEndsARunningMerge(t *testing.T) {
	for name, c := range map[string]struct {
		stage    mergeStage
		change   func(*mergingQEMU)
		steps    string
		returned bool
	}{
		"it is copying":          {stageStarted, func(*mergingQEMU) {}, "release abort cancel", false},
		"it is another job":      {stageStarted, func(q *mergingQEMU) { q.base = "/backup" }, "", false},
		"a later job has begun":  {stageSwitched, func(*mergingQEMU) {}, "", true},
		"its pivot is under way": {stagePivoting, func(q *mergingQEMU) { q.pivoted = true }, "release abort cancel", true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			if g.crashAt(c.stage); c.stage == stageSwitched {
				g.define(g.own.Aside, "raw")
			}
			must(t, g.Create())
			q := g.withQEMU()
			q.running = true
			c.change(q)
			must(t, SettleMerges(t.Context(), g.host))
			q.wantSteps(t, c.steps)
			g.wantDisk(c.returned)
		})
	}
}

func TestNoteStaysWhileItsMergeMayBeRunning(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stageStarted)
	must(t, g.Create())
	q := g.withQEMU()
	q.running = true
	q.failAt("abort", errStepFailed)
	wantError(t, SettleMerges(t.Context(), g.host), errStepFailed.Error())

	monitorOf = guestHost.Monitor
	wantError(t, SettleMerges(t.Context(), g.host), "virDomainQemuMonitorCommand")
	q.wantSteps(t, "release abort")
	if got := g.noteStage(); got != stageStarted {
		t.Errorf("got the note %q, want %q", got, stageStarted)
	}
}

func TestOverlayOnAShareIsMergedOrGivenUp(t *testing.T) {
	for name, c := range map[string]struct {
		pivot, abort error
		steps, err   string
		excused      bool // the job may still write to the base
	}{
		"it catches up":       {steps: "start pause flush pivot resume"},
		"it never catches up": {pivot: ErrNeverCaughtUp, steps: "start pause flush pivot resume abort cancel", err: "nothing is lost"},
		"it cannot be cancelled": {
			ErrNeverCaughtUp, errStepFailed, "start pause flush pivot resume abort", "cancel the block job: the step failed", true,
		},
		"libvirt fails": {errStepFailed, nil, "start pause flush pivot resume", "still lacks the guest's changes", true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newOverlaidGuest(t)
			g.host.Images.Shared = []string{"/plain.raw"} // It does not exist.
			_, err := g.replicate()
			must(t, err)
			q := newMergingQEMU(t, g.host, g.Domain, g.disk.Image.Path, g.base)
			q.onStep = func(step string) error { return map[string]error{"pivot": c.pivot, "abort": c.abort}[step] }
			uuid, err := g.GetUUIDString()
			must(t, err)

			advanced := false
			merged, err := MergeOverlays(t.Context(), g.host, "mover", uuid, func() { advanced = true })
			wantError(t, err, c.err)
			q.wantSteps(t, c.steps)
			_, record, _ := storage.BaseOf(g.disk.Image.Path)
			if slices.Contains(merged, g.disk.Image.Path) != (c.err == "") || !advanced || record.Merging != c.excused {
				t.Errorf("got %q as merged, progress: %t and %+v", merged, advanced, record)
			}
		})
	}
}

func TestNothingIsMergedByAQEMUThatHasReadADirtyImage(t *testing.T) {
	replaceBaseState(t, baseState{dirty: true})
	t.Run("an own image", func(t *testing.T) {
		g := newReturnedGuest(t)
		g.withQEMU()
		wantError(t, g.runReturn(t.Context(), 0), errNotClosed.Error())
		g.wantUntouchedImage()
	})
	t.Run("a shared image", func(t *testing.T) {
		g := newOverlaidGuest(t)
		_, err := mergeShared(t.Context(), g.host, "mover", "u", []Disk{g.disk}, func() {})
		wantError(t, err, errNotClosed.Error())
	})
}

func TestNoJobUnlessQEMUCanWriteToTheImage(t *testing.T) {
	for want, change := range map[string]func(*returnedGuest){
		ErrRepairing.Error(): func(g *returnedGuest) { g.changeOwn(func(o *Own) { o.Repairing = true }) },
		"is a directory":     func(g *returnedGuest) { makeUnreadable(g.t, appArmorProfiles+"/libvirt-"+g.note.UUID+filesOfProfile) },
	} {
		t.Run(want, func(t *testing.T) {
			replaceForTest(t, &appArmorProfiles, t.TempDir())
			g := startOnLoan(t)
			q := newMergingQEMU(t, g.host, g.Domain, g.note.Overlay, g.own.Path)
			change(g)
			wantError(t, g.runReturn(t.Context(), 0), want)
			q.wantSteps(t, "")
		})
	}
}

func TestLimitIncludesTheWaitForAnotherMerge(t *testing.T) {
	unlock, err := lockMerges(t.Context(), t.Name())
	must(t, err)
	defer unlock()
	synctest.Test(t, func(t *testing.T) {
		wantError(t, Return{UUID: t.Name(), Limit: time.Minute}.Run(t.Context(), nil), "wait for the merge")
	})
}

func TestMergeGetsMoreTimeForItsPivot(t *testing.T) {
	replaceForTest(t, &diskStateOf, func(context.Context, *virt.Host, string, string) (diskState, error) { return diskState{}, nil })
	for name, c := range map[string]struct {
		pivots bool
		late   time.Duration
		want   error
	}{
		"it is still copying": {false, pivotAllowance / 2, ErrTooLong},
		"its pivot is slow":   {true, pivotAllowance / 2, errStepFailed},
		"its pivot hangs":     {true, pivotAllowance * 2, ErrTooLong},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			overlays, err := ownOverlays(t.Context(), g.host, g.inspect())
			must(t, err)
			synctest.Test(t, func(t *testing.T) {
				r := Return{Guest: "mover", UUID: g.note.UUID, Commit: func(_ string, beforePivot func() error, _ func()) error {
					if c.pivots {
						must(t, beforePivot())
					}
					time.Sleep(time.Minute + c.late)
					return errStepFailed
				}}
				wantError(t, r.merge(t.Context(), g.host, overlays[0], time.Now().Add(time.Minute)), c.want.Error())
			})
		})
	}
}
