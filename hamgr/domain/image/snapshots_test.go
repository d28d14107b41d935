package image

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/nameuuid"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
	"github.com/hamgr/hamgr/test/qemuimg"
)

var revertToOld = Revert{Guest: "g1", Snapshot: "last week", Began: time.Unix(1_700_000_000, 0).UTC()}

// revertingGuest returns a guest with a record of its image, and the note revertToOld.
func revertingGuest(t *testing.T) stoppedGuest {
	g := newStoppedGuest(t)
	g.define(fileDiskXML(writeImage(t, t.TempDir()+"/a.raw")))
	g.report(false)
	must(t, BeginRevert(t.Context(), g.h, revertToOld))
	return g
}

func (g stoppedGuest) wantReverts(want ...Revert) {
	g.t.Helper()
	all, err := PendingReverts(g.h)
	own, ownErr := PendingRevert(g.h, "g1")
	if !slices.Equal(all, want) || (own != nil) != (len(want) > 0) || own != nil && *own != want[0] || err != nil || ownErr != nil {
		g.t.Errorf("got the notes %+v (%v) and %+v (%v), want %+v", all, err, own, ownErr, want)
	}
}

func TestGuestIsNotStartedUntilItsRevertHasEnded(t *testing.T) {
	for name, end := range map[string]func(stoppedGuest){
		"it is completed":  func(g stoppedGuest) { must(g.t, AcceptImages(g.t.Context(), g.h, "g1")) },
		"it is forgotten":  func(g stoppedGuest) { must(g.t, ForgetRevert(g.t.Context(), g.h, "g1")) },
		"its user ends it": func(g stoppedGuest) { g.report(true) },
	} {
		t.Run(name, func(t *testing.T) {
			g := revertingGuest(t)
			_, _, err := g.prepare()
			if wantError(t, err, "run hamgr snapshot revert g1 'last week', or"); !errors.Is(err, ErrReverting) {
				t.Errorf("got %v, want %v", err, ErrReverting)
			}
			g.wantReverts(revertToOld)

			end(g)
			g.wantReverts()
			_, _, err = g.prepare()
			must(t, err)
		})
	}
}

func TestNoteOfARevertOutlastsOtherChangesOfTheRecord(t *testing.T) {
	g := revertingGuest(t)
	ctx := t.Context()
	must(t, errors.Join(RecordShutdown(ctx, g.h, "g1"), RecordCopy(ctx, g.h, "g1", 9), KeepReplica(ctx, g.h, "g1"),
		AcknowledgeReplaced(ctx, g.h, "g1")))
	g.wantReverts(revertToOld)
}

func TestOlderDisksAreNotAcceptedAfterAFailedCheck(t *testing.T) {
	g := newStoppedGuest(t)
	g.define(rbdDiskXML("vda", "a"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if report, err := CheckNewest(ctx, g.h, "g1", LastRun{}, "h1", true); err == nil || report.Domain != "" {
		t.Errorf("got %+v and %v, want only an error", report, err)
	}
}

func TestUnreadableRecordHidesNoOtherRevert(t *testing.T) {
	h := moveHost(t)
	stoppedGuest{t, h}.wantReverts()
	must(t, errors.Join(diskRecord{Revert: &revertToOld}.save(recordPath(h, "g1")), diskRecord{}.save(recordPath(h, "g2"))))
	makeUnreadable(t, recordPath(h, "g3"))
	all, err := PendingReverts(h)
	if wantError(t, err, "is a directory"); !slices.Equal(all, []Revert{revertToOld}) {
		t.Errorf("got %+v, want the note of g1", all)
	}
	_, err = PendingRevert(h, "g3")
	wantError(t, err, "is a directory")

	must(t, os.RemoveAll(recordDir(h)))
	newFile(t, recordDir(h))
	_, err = PendingReverts(h)
	wantError(t, err, "not a directory")
}

func TestAcceptedImagesAreThoseInUse(t *testing.T) {
	h := moveHost(t)
	d := startGuest(t, h, fileDisk("vda", "/running"))
	text, _, err := h.ReadDefinition(t.Context(), "mover")
	must(t, errors.Join(err, h.Define(t.Context(), strings.Replace(text, "/running", "/defined", 1))))
	for _, image := range []string{"/running", "/defined"} {
		old := diskRecord{Disks: onVDA("/before"), Older: []string{image}, Generation: 7, Replaced: true, KeepsReplica: true, Revert: &revertToOld}
		must(t, errors.Join(old.save(recordPath(h, "mover")), AcceptImages(t.Context(), h, "mover")))
		want := diskRecord{Disks: map[string]Image{"vda": {Path: image}}, Generation: 7, Replaced: true, KeepsReplica: true, AllKinds: true}
		if got, err := loadRecord(recordPath(h, "mover")); !reflect.DeepEqual(got, want) || err != nil {
			t.Errorf("got %+v and %v, want %+v", got, err, want)
		}
		_ = d.Destroy() // It is off in the second round.
	}
}

func TestNoteOfACompletedRevertStaysOnlyForItsStart(t *testing.T) {
	h, ctx := moveHost(t), t.Context()
	d := startGuest(t, h, fileDisk("vda", writeImage(t, t.TempDir()+"/a.raw")))
	for _, off := range []bool{false, true} {
		must(t, errors.Join(BeginRevert(ctx, h, Revert{Guest: "mover", Start: true}), AcceptImages(ctx, h, "mover")))
		_, err := CheckNewest(ctx, h, "mover", LastRun{}, "h1", false)
		must(t, err)
		if note, err := PendingRevert(h, "mover"); (note != nil) != off || off && !note.Done || err != nil {
			t.Errorf("off = %t: got the note %+v and %v", off, note, err)
		}
		_ = d.Destroy() // It is off in the second round.
	}
}

func TestNotesOfARevertFailWithTheirRecord(t *testing.T) {
	for want, spoil := range map[string]func(stoppedGuest){
		"is a directory": func(g stoppedGuest) { makeUnreadable(g.t, recordPath(g.h, "g1")) },
		"store ":         func(g stoppedGuest) { must(g.t, os.Symlink("missing/dir", recordDir(g.h))) },
	} {
		t.Run(want, func(t *testing.T) {
			g := newStoppedGuest(t)
			g.define(rbdDiskXML("vda", "a"))
			spoil(g)
			wantError(t, BeginRevert(t.Context(), g.h, revertToOld), want)
			wantError(t, ForgetRevert(t.Context(), g.h, "g1"), want)
			wantError(t, AcceptImages(t.Context(), g.h, "g1"), want)
		})
	}
}

func TestImagesOfASnapshotAreExamined(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	top := qemuimg.Create(t, dir, qemuimg.Kinds["with a template"]+"; qemu-img snapshot -c old disk.qcow2")
	names, namesErr := InternalSnapshots(ctx, top)
	below, belowErr := BackingFiles(ctx, top)
	info, statErr := Stat(ctx, top)
	must(t, errors.Join(namesErr, belowErr, statErr))
	if !slices.Equal(names, []string{"old"}) || !slices.Equal(below, []string{dir + "/t.qcow2"}) || info.Name() != "disk.qcow2" {
		t.Errorf("got the snapshots %q, the backing files %q and the name %s", names, below, info.Name())
	}

	_, namesErr = InternalSnapshots(ctx, dir+"/missing")
	wantError(t, namesErr, "no such file")
	_, statErr = Stat(ctx, dir+"/missing")
	wantError(t, statErr, "no such file")
}

// externalSnapshot is a guest whose disk vda has a file on top of its image.
type externalSnapshot struct {
	overlaidGuest
	top string
}

func newExternalSnapshot(t *testing.T) externalSnapshot {
	replaceForTest(t, &appArmorProfiles, t.TempDir())
	g := overlaidGuest{t: t, host: moveHost(t), base: writeImage(t, t.TempDir()+"/web.raw")}
	top := filepath.Dir(g.base) + "/web.before-update"
	must(t, errors.Join(os.WriteFile(top, qcow2.Header{BackingFile: g.base, BackingFormat: "raw"}.Bytes(), 0o600), os.Truncate(top, 4096)))
	g.Domain = startGuest(t, g.host, strings.Replace(fileDisk("vda", top), "<source", "<driver type='qcow2'/><source", 1))
	return externalSnapshot{g, top}
}

func (g externalSnapshot) info() virt.Info {
	i, err := g.host.Inspect(g.t.Context(), "mover")
	must(g.t, err)
	return i
}

func (g externalSnapshot) mergeDown(progress func(done, total uint64)) error {
	return MergeDown(g.t.Context(), g.host, g.info(), "vda", g.top, progress)
}

func (g externalSnapshot) spoilProfile(uuid string) {
	makeUnreadable(g.t, appArmorProfiles+"/libvirt-"+uuid+filesOfProfile)
}

func TestRunningGuestIsMergedDownDurably(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		virt.DefinitionDir = realTempDir(t)
		g := newExternalSnapshot(t)
		q := newMergingQEMU(t, g.host, g.Domain, g.top, g.base)
		must(t, AcceptImages(t.Context(), g.host, "mover"))
		q.onStep = func(step string) error {
			if step == "resume" { // The guest waits only briefly for the record.
				check.Until(t, "the lower image is recorded as the newest", func() bool {
					r, _ := loadRecord(recordPath(g.host, "mover"))
					return r.Disks["vda"] == Image{Path: g.base, Format: "raw"}
				})
			}
			return nil
		}
		var flushed atomic.Bool
		var copied uint64
		calls.during(t, func(c inject.Call) unix.Errno {
			flushed.CompareAndSwap(false, c == inject.Call{Name: "flush", Path: virt.DefinitionDir})
			return 0
		}, func() {
			must(t, g.mergeDown(func(done, _ uint64) { copied = done }))
			check.Until(t, "the definitions are flushed", flushed.Load)
		})
		if q.wantSteps(t, "start pause flush pivot resume"); copied == 0 {
			t.Error("got no progress")
		}
	})
}

func TestMergeDownFails(t *testing.T) {
	for want, c := range map[string]struct {
		change func(externalSnapshot, *mergingQEMU)
		steps  string
	}{
		"has internal snapshots": {change: func(g externalSnapshot, _ *mergingQEMU) { addInternalSnapshot(g.t, g.top) }},
		"no such file":           {change: func(g externalSnapshot, _ *mergingQEMU) { must(g.t, os.Remove(g.top)) }},
		"is a directory":         {change: func(g externalSnapshot, _ *mergingQEMU) { g.spoilProfile(g.info().UUID) }},
		"/newest/": {
			func(g externalSnapshot, _ *mergingQEMU) { makeUnreadable(g.t, recordPath(g.host, "mover")) }, "start pause flush pivot resume",
		},
		"nothing is lost": {
			func(_ externalSnapshot, q *mergingQEMU) { q.failAt("pivot", ErrNeverCaughtUp) }, "start pause flush pivot resume abort cancel",
		},
	} {
		t.Run(want, func(t *testing.T) {
			g := newExternalSnapshot(t)
			q := newMergingQEMU(t, g.host, g.Domain, g.top, g.base)
			c.change(g, q)
			wantError(t, g.mergeDown(nil), want)
			q.wantSteps(t, c.steps)
		})
	}
}

func TestMergeByLibvirtNeedsTheGuestsProfile(t *testing.T) {
	g := newExternalSnapshot(t)
	g.spoilProfile("u")
	wantError(t, AllowMerge(t.Context(), "u", g.base), "is a directory")
}

func TestStoppedGuestIsSwitchedOnlyAfterItsMergeDown(t *testing.T) {
	allowStandIns(t)
	for want, during := range map[string]func(externalSnapshot) error{
		"":                 func(externalSnapshot) error { return nil },
		errCopy.Error():    func(externalSnapshot) error { return errCopy },
		ErrStarted.Error(): func(g externalSnapshot) error { return g.Create() },
		"is a directory":   nil,
	} {
		t.Run(want, func(t *testing.T) {
			g, copied := newExternalSnapshot(t), uint64(0)
			must(t, g.Destroy())
			standIn := virt.StandInName(g.info().UUID)
			if during == nil {
				g.spoilProfile(nameuuid.New(nameuuid.OID, standIn))
			}
			replaceForTest(t, &runMergeDown, func(_ context.Context, _ guestHost, name string, job blockJob) error {
				if job.progress(1, 2); name != standIn || job.disk != "vda" || copied != 1 {
					t.Errorf("got a job for %s of %s and the progress %d, want one in the stand-in", job.disk, name, copied)
				}
				return during(g)
			})
			wantError(t, g.mergeDown(func(done, _ uint64) { copied = done }), want)

			image := Image{Path: g.top, Format: "qcow2"}
			if want == "" {
				image = Image{Path: g.base, Format: "raw"}
			}
			if got := writableImages(g.info().Domain)["vda"]; got != image {
				t.Errorf("got the disk %+v, want %+v", got, image)
			}
		})
	}
}

func TestOnlyAMergeIsCancelled(t *testing.T) {
	merge := &libvirtxml.DomainDiskMirror{Job: "active-commit"}
	for name, c := range map[string]struct {
		mirror                     *libvirtxml.DomainDiskMirror
		guest, failing, steps, err string
	}{
		"no job":                {nil, "mover", "", "", ""},
		"a copy":                {&libvirtxml.DomainDiskMirror{Job: "copy"}, "mover", "", "", ""},
		"a merge":               {merge, "mover", "", "release abort cancel", ""},
		"it cannot be released": {merge, "mover", "query-block-exports", "", errStepFailed.Error()},
		"it cannot be aborted":  {merge, "mover", "abort", "release abort", errStepFailed.Error()},
		"the guest is gone":     {merge, "missing", "", "", virt.ErrNoDomain.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			g := newExternalSnapshot(t)
			q := newMergingQEMU(t, g.host, g.Domain, g.top, g.base)
			q.running = true
			q.failAt(c.failing, errStepFailed)
			monitorOf = func(guestHost, string) *qmp.Client {
				return qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
					if command == c.failing {
						return nil, errStepFailed
					}
					return q.answer(command, g.top)
				}))
			}
			disk := &libvirtxml.DomainDisk{Target: &libvirtxml.DomainDiskTarget{Dev: "vda"}, Mirror: c.mirror}
			wantError(t, CancelMergeDown(t.Context(), g.host, c.guest, disk), c.err)
			q.wantSteps(t, c.steps)
		})
	}
}

func TestMergedFileIsRemovedOnlyIfItIsKnownToBeUnused(t *testing.T) {
	g, ctx := newExternalSnapshot(t), t.Context()
	dir := filepath.Dir(g.top)
	merged := writeImage(t, dir+"/merged")
	must(t, errors.Join(RemoveMerged(ctx, g.host, g.top), RemoveMerged(ctx, g.host, g.base)))
	wantError(t, RemoveMerged(ctx, withoutLibvirt(t, g.host), merged), virt.ErrClosed.Error())
	must(t, errors.Join(lookFor(g.top), lookFor(g.base), lookFor(merged)))

	makeUnreadable(t, dir+"/full")
	wantError(t, RemoveMerged(ctx, g.host, dir+"/full"), "not empty")

	startPool(t, g.host, `<pool type='dir'><name>vms</name><target><path>`+dir+`</path></target></pool>`)
	if got := countRefreshes(t, "vms", func() { must(t, RemoveMerged(ctx, g.host, merged)) }); got != 1 {
		t.Errorf("got %d refreshes of its pool, want 1", got)
	}
	wantError(t, lookFor(merged), "no such file")
}

func TestSourceBelowADiskKeepsItsSecret(t *testing.T) {
	var d libvirtxml.Domain
	must(t, d.Unmarshal(`<domain><devices><disk type='file'><source file='/top'/><target dev='vda'/><backingStore type='file'>
<source file='/base'><encryption format='luks'/></source></backingStore></disk></devices></domain>`))
	if got := sourceBelow(&d, "vda", "/base"); got.Encryption == nil || got.File.File != "/base" {
		t.Errorf("got %+v, want the source in the definition", got)
	}
	if got := sourceBelow(&d, "vdb", "/other"); got.Encryption != nil || got.File.File != "/other" {
		t.Errorf("got %+v, want the plain file", got)
	}
}
