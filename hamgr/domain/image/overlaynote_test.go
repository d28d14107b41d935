package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func (g *returnedGuest) inspectDefinition() *libvirtxml.Domain {
	defined, err := virt.ParseDomain(g.Domain, libvirt.DOMAIN_XML_INACTIVE)
	must(g.t, err)
	return defined
}

// forgetFormat damages the extension of the overlay's header that has the format of its base.
func (g *returnedGuest) forgetFormat() {
	header := qcow2.Header{BackingFile: g.own.Aside, BackingFormat: "raw"}.Bytes()
	header[header[103]]++ // That is the length of the header.
	must(g.t, errors.Join(os.WriteFile(g.note.Overlay, header, 0o600), os.Truncate(g.note.Overlay, 4096)))
}

func (g *returnedGuest) settleBeforeStart() error {
	return SettleBeforeStart(g.t.Context(), g.host, "mover", g.note.UUID)
}

// becomeStandby marks the running guest as the standby of one that runs elsewhere.
func (g *returnedGuest) becomeStandby() {
	must(g.t, g.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, "<standby state='waiting'/>", "hamgr", virt.MarkNamespace,
		libvirt.DOMAIN_AFFECT_LIVE))
}

func TestWhichFilesAreNotesOfMerges(t *testing.T) {
	h := recordHost(t)
	ours, other := mergeNote{UUID: "u", Target: "vda"}, mergeNote{UUID: "v", Target: "vda"}
	must(t, errors.Join(ours.create(h), other.create(h)))
	dir := filepath.Dir(ours.file(h, stageStarted))
	for _, name := range []string{".u.vdb.new1.started", "u.vdb.txt"} {
		writeImage(t, filepath.Join(dir, name))
	}
	for uuid, want := range map[string][]mergeNote{"u": {ours}, "": {ours, other}} {
		if got, err := mergeNotes(h, uuid); !slices.Equal(got, want) || err != nil {
			t.Errorf("%q: got %+v and %v, want %+v", uuid, got, err, want)
		}
	}

	writeImage(t, dir+"/u.vdb.switched")
	if got, err := mergeNotes(h, "u"); !slices.Equal(got, []mergeNote{ours}) || err == nil {
		t.Errorf("got %+v and %v, want the readable note and an error", got, err)
	}
}

func TestNoteThatWasRemovedDoesNotComeBack(t *testing.T) {
	h, n := recordHost(t), mergeNote{UUID: "u", Target: "vda"}
	must(t, errors.Join(n.create(h), os.Remove(n.file(h, stageStarted))))
	wantError(t, n.advance(t.Context(), h, settleLimit, stagePivoting), "no such file")
	if n.stage != stageStarted {
		t.Errorf("got the stage %s, want %s", n.stage, stageStarted)
	}
}

func TestMergeThatThisDaemonRunsIsNotSettled(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stagePivoting)
	g.define(g.own.Aside, "raw")
	unlock, err := lockMerges(t.Context(), g.note.UUID)
	must(t, err)
	must(t, errors.Join(SettleMerges(t.Context(), g.host), ReleaseRestrained(t.Context(), g.host)))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, SettleBeforeStart(ctx, g.host, "mover", g.note.UUID), "wait for the merge")
	wantError(t, g.runReturn(ctx, 0), "wait for the merge")
	if got := g.noteStage(); got != stagePivoting {
		t.Errorf("got the note %q, want %q", got, stagePivoting)
	}

	unlock()
	must(t, SettleMerges(t.Context(), g.host))
	g.wantDisk(true)
	g.wantMergesUnlocked()
}

func (g *returnedGuest) wantMergesUnlocked() {
	g.t.Helper()
	if lock := mergeLock(g.note.UUID); lock.TryAcquire(1) {
		lock.Release(1)
	} else {
		g.t.Fatal("the guest's merges are still locked")
	}
}

// A power cut may take libvirt's definition back, so the note must know of the pivot before the guest writes.
func TestPivotIsRecordedWhenTheNextDaemonResumesTheGuest(t *testing.T) {
	for name, release := range map[string]func(context.Context, *virt.Host) error{
		"all guests": ReleaseRestrained,
		"one guest":  func(ctx context.Context, h *virt.Host) error { return EndPause(ctx, h, "mover") },
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			g.crashAt(stagePivoting)
			g.define(g.own.Aside, "raw")
			must(t, errors.Join(g.Create(), restraints{Paused: true}.write(g), g.Suspend(), release(t.Context(), g.host)))
			if got := g.noteStage(); got != stageSwitched || g.inspect().Paused() {
				t.Errorf("got the note %q and a guest that is %s, want %q and a running one", got, g.inspect().State, stageSwitched)
			}
			g.wantMergesUnlocked()
		})
	}
}

func TestWhatIsNoEvidenceOfAPivot(t *testing.T) {
	for name, c := range map[string]struct {
		stage  mergeStage
		change func(*returnedGuest)
	}{
		"none was requested": {stageStarted, func(*returnedGuest) {}},
		"a standby":          {stagePivoting, func(g *returnedGuest) { must(g.t, g.Create()); g.becomeStandby() }},
		"a namesake":         {stagePivoting, func(g *returnedGuest) { g.note.UUID = "other" }},
		"no guest":           {stagePivoting, func(g *returnedGuest) { g.note.Guest = "undefined" }},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			g.crashAt(c.stage)
			g.define(g.own.Aside, "raw")
			c.change(g)
			if _, err := g.note.observe(t.Context(), g.host); g.note.stage != c.stage || err != nil {
				t.Errorf("got the stage %s and %v, want %s", g.note.stage, err, c.stage)
			}
		})
	}
}

func TestOverlayStaysUntilTheMergeIsComplete(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*returnedGuest)
		err    string
	}{
		"the image is gone": {func(g *returnedGuest) { must(g.t, os.Remove(g.own.Aside)) }, "its name back"},
		"the record of the own images is unreadable": {
			func(g *returnedGuest) { makeUnreadable(g.t, string(ownFile(g.host, g.note.UUID))) }, "is a directory",
		},
		"the record of the newest images is unreadable": {
			func(g *returnedGuest) { makeUnreadable(g.t, recordPath(g.host, "mover")) }, "is a directory",
		},
		"the overlay cannot be deleted": {func(g *returnedGuest) { makeUnreadable(g.t, g.note.Overlay) }, "not empty"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			g.crashAt(stageSwitched)
			c.change(g)
			wantError(t, g.settleBeforeStart(), c.err)
			if err := lookFor(g.note.Overlay); err != nil || g.noteStage() != stageSwitched {
				t.Errorf("got %v and the note %q, want the overlay and its note", err, g.noteStage())
			}
			g.wantMergesUnlocked()
		})
	}
}

func TestMergeOfAGuestThatHasLeftGivesNoNameBack(t *testing.T) {
	for name, change := range map[string]func(*Own){
		"the image is set aside again": func(o *Own) { o.Merging = false },
		"the image is retired":         func(o *Own) { o.Retired = true },
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			g.crashAt(stageSwitched)
			changeRecordedImage(t, g.host, g.note.UUID, change)
			must(t, g.settleBeforeStart())
			_, err := os.Stat(g.own.Path)
			wantError(t, err, "no such file")
			wantError(t, lookFor(g.note.Overlay), "no such file")
		})
	}
}

func TestMergeOfAGuestThatWasUndefinedIsCompleted(t *testing.T) {
	g := newReturnedGuest(t)
	g.note.Guest = "undefined"
	g.crashAt(stageSwitched)
	must(t, g.settleBeforeStart())
	leftGuest{T: t}.wantData(g.own.Path, "merged data")
	wantError(t, g.note.redefine(t.Context(), withoutLibvirt(t, g.host), Own{}, ""), virt.ErrClosed.Error())
}

func TestMergeReplacesOnlyItsOverlay(t *testing.T) {
	g := newReturnedGuest(t)
	text, tree, err := g.host.ReadDefinition(t.Context(), "mover")
	must(t, err)
	SetSource(tree.Devices("disk")[0], Image{Path: g.note.Overlay, Format: "qcow2"}, Image{Path: g.own.Aside, Format: "raw", Inode: 1})
	others := `<disk type='file' device='cdrom'><target dev='sda'/></disk>` + fileDisk("vdb", "/b")
	must(t, g.host.Redefine(t.Context(), "mover", text, strings.Replace(tree.String(), "</devices>", others+"</devices>", 1)))
	before := diskRecord{
		Disks: onVDA("/newer"), Older: []string{g.own.Path, "/a"}, Undecided: []string{"/b", g.own.Aside},
	}
	must(t, before.save(recordPath(g.host, "mover")))
	g.crashAt(stageSwitched)
	must(t, g.settleBeforeStart())

	got := slices.DeleteFunc(referencedPaths(g.inspectDefinition()), func(path string) bool { return path == "" })
	if !slices.Equal(got, []string{g.own.Path, "/b"}) {
		t.Errorf("got the images %q, want the own image without a backing file, and the other disk", got)
	}
	r, err := loadRecord(recordPath(g.host, "mover"))
	if r.Disks["vda"].Path != "/newer" || !slices.Equal(r.Older, []string{"/a"}) || !slices.Equal(r.Undecided, []string{"/b"}) {
		t.Errorf("got %+v and %v, want only the own image to have left the record", r, err)
	}
}

func TestCopyGoesWithItsLastMergedOverlay(t *testing.T) {
	dir := t.TempDir() + "/g1.u/2"
	names := []string{storage.OwnOverlayName("vda"), storage.OwnOverlayName("vdb"), "nvram.raw"}
	for _, name := range names {
		newFile(t, filepath.Join(dir, name))
	}
	must(t, storage.Record(dir, names...))

	must(t, removeMerged(filepath.Join(dir, names[0])))
	must(t, errors.Join(lookFor(filepath.Join(dir, names[1])), lookFor(dir+"/nvram.raw")))
	must(t, removeMerged(filepath.Join(dir, names[1])))
	wantError(t, lookFor(filepath.Dir(dir)), "no such file")
}

func TestAbandonedMergeEndsOnlyWhileTheGuestIsOff(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stageStarted)
	must(t, errors.Join(g.Create(), g.settleBeforeStart()))
	must(t, SettleBeforeStart(t.Context(), withoutLibvirt(t, g.host), "mover", g.note.UUID))
	if own := recordedImages(t, g.host, g.note.UUID)[0]; !own.Merging {
		t.Errorf("got %+v, want an image that QEMU may still write to", own)
	}
	must(t, errors.Join(g.Destroy(), g.settleBeforeStart()))
	if own := recordedImages(t, g.host, g.note.UUID)[0]; own.Merging {
		t.Errorf("got %+v, want an image that nothing writes to", own)
	}
}

func TestFailedFlushKeepsAMergeUnsettled(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		failEachCall(t, calls, []string{"flush"}, func(t *testing.T) (func() error, func()) {
			g := newReturnedGuest(t)
			g.crashAt(stagePivoting)
			g.define(g.own.Aside, "raw")
			return g.settleBeforeStart, func() { g.wantDisk(true) }
		}, func(c inject.Call) bool { return strings.Contains(c.Path, "/mover.") }) // What remains of the copy is listed.
	})
}

func TestOverlayIsMergedOnlyWithARecordOfThat(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g := newOverlaidGuest(t)
		full := func(c inject.Call) unix.Errno {
			if c == (inject.Call{Name: "flush", Path: g.disk.Image.Path}) {
				return unix.ENOSPC
			}
			return 0
		}
		calls.during(t, full, func() {
			must(t, g.merge(false, nil)) // It has no record yet.
			if replica, err := g.replicate(); replica.Base.Size == 0 || err != nil {
				t.Errorf("got %+v and %v, want a replica that knows its base", replica, err)
			}
			wantError(t, g.merge(true, nil), "no space left")

			o, err := readOverlay(t.Context(), "mover", "vda", g.disk.Image.Path)
			must(t, err)
			if _, err := o.settle(t.Context()); !errors.Is(err, ErrNotRecorded) {
				t.Errorf("got %v, want %v", err, ErrNotRecorded)
			}
		})
	})
}

func TestDefinitionIsDurableBeforeTheGuestWritesAndBeforeTheOverlayGoes(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		virt.DefinitionDir = realTempDir(t)
		g := newReturnedGuest(t)
		var flushes atomic.Int32
		g.withQEMU().onStep = func(step string) error {
			if step == "resume" { // The guest waits only briefly for the flush.
				check.Until(t, "the definitions are flushed", func() bool { return flushes.Load() > 0 })
			}
			return nil
		}
		calls.during(t, func(c inject.Call) unix.Errno {
			if c == (inject.Call{Name: "flush", Path: virt.DefinitionDir}) && flushes.Add(1) == 2 {
				return unix.EIO
			}
			return 0
		}, func() { wantError(t, g.runReturn(t.Context(), 0), "input/output error") })
		must(t, errors.Join(lookFor(g.note.Overlay), g.settleBeforeStart()))
		g.wantDisk(true)
	})
}

func TestOverlayStaysIfLibvirtRejectsTheImage(t *testing.T) {
	g := newReturnedGuest(t)
	g.note.Format = "unknown"
	g.crashAt(stageSwitched)
	wantError(t, g.settleBeforeStart(), "libvirt rejected the definition")
	must(t, lookFor(g.note.Overlay))
}

func TestImageStaysAsideWhileTheGuestsDiskIsUnknown(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stageSwitched)
	wantError(t, SettleMerges(t.Context(), withoutLibvirt(t, g.host)), virt.ErrClosed.Error())
	_, err := os.Stat(g.own.Path)
	wantError(t, err, "no such file")
}

// The owner has defined the image as the volume vms/mover.img.
func TestNameOfAnImageAfterItsMerge(t *testing.T) {
	const volume, path, aside = "vms/mover.img", "mover.img", "mover.img.hamgr-base"
	for name, c := range map[string]struct {
		known, defined string // by the QEMU that has merged, and when the merge is settled
		running        bool
		want, file     string
	}{
		"off":                             {aside, aside, false, volume, path},
		"off, with another of its names":  {aside, path, false, volume, path},
		"running with the owner's path":   {path, path, true, path, path},
		"running with the set-aside name": {aside, aside, true, aside, aside},
	} {
		t.Run(name, func(t *testing.T) {
			g := newReturnedGuest(t)
			full := map[string]string{volume: volume, path: g.own.Path, aside: g.own.Aside}
			g.changeOwn(func(o *Own) { o.Source = volume })
			g.note.Base = full[c.known]
			g.crashAt(stageSwitched)
			if g.define(full[c.defined], "raw"); c.running {
				must(t, g.Create())
			}
			must(t, SettleMerges(t.Context(), g.host))

			g.left().wantFiles(c.file)
			r, err := loadRecord(recordPath(g.host, "mover"))
			must(t, err)
			if got := namesIn(g.inspectDefinition())["vda"]; got != full[c.want] || r.Disks["vda"].Path != full[c.file] {
				t.Errorf("got %s in the definition and %+v in the record, want %s and %s", got, r.Disks, c.want, c.file)
			}
		})
	}
}

func TestMergeSparesDisksThatTheOwnerHasRedefined(t *testing.T) {
	g := newReturnedGuest(t)
	g.crashAt(stageSwitched)
	g.define("/other", "raw")
	g.left().defineWith("</devices>", fileDisk("vdb", g.own.Aside)+"</devices>")
	must(t, g.settleBeforeStart())
	if got := namesIn(g.inspectDefinition()); got["vda"] != "/other" || got["vdb"] != g.own.Aside {
		t.Errorf("got the disks %q, want them unchanged", got)
	}
}

func TestStartWithoutAMergeDoesNotWaitForTheRecordOfOwnImages(t *testing.T) {
	g := newReturnedGuest(t)
	must(t, g.Destroy())
	must(t, editOwn(t.Context(), g.host, g.note.UUID, func(*ownEdit) error {
		settled := make(chan error, 1)
		go func() { settled <- g.settleBeforeStart() }()
		return check.Receive(t, settled, "the guest may start")
	}))
}
