package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"uuid"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// examinedGuest has left a qcow2 image. A script takes the place of the QEMU that repairs it.
type examinedGuest struct {
	leftGuest
	repairs int
	during  func() error // called in each repair
}

func newExaminedGuest(t *testing.T, dirty bool) *examinedGuest {
	path, emulator := realTempDir(t)+"/web.qcow2", t.TempDir()+"/qemu"
	writeQcow2(t, path, "")
	g := &examinedGuest{leftGuest: newLeftGuest(t, path), during: func() error { return nil }}
	g.replicate(Disk{Target: "vda", Image: Image{Path: path, Format: "qcow2"}})
	if dirty {
		g.setFeatures(path, 1)
	}
	must(t, errors.Join(g.setAside(), os.WriteFile(emulator, []byte(scriptedQEMU), 0o700)))
	replaceForTest(t, &findEmulator, func(*virt.Host, context.Context, bool) (string, error) {
		g.repairs++
		err := g.during()
		if err == nil {
			g.setFeatures(g.own().Aside, 0)
		}
		return emulator, err
	})
	return g
}

func (g *examinedGuest) setFeatures(path string, incompatible byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt([]byte{incompatible}, 79)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		g.Error(err)
	}
}

func (g *examinedGuest) prepare() error { return g.own().Prepare(g.Context(), g.h, g.uuid) }

func (g *examinedGuest) lock() { g.lockFile(g.own().Aside) }

func (g *examinedGuest) lockFile(path string) {
	f, err := os.Open(path)
	must(g.T, err)
	g.Cleanup(func() { f.Close() })
	must(g.T, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
}

// repairStep runs beginRepair or endRepair alone.
func (g leftGuest) repairStep(ctx context.Context, step func(*ownEdit, context.Context, *Own) error) error {
	return editImage(ctx, g.h, g.uuid, "vda", func(e *ownEdit, o *Own) error { return step(e, ctx, o) })
}

// interruptRepair lets the daemon die after QEMU has closed the image.
func (g *examinedGuest) interruptRepair() {
	must(g.T, g.repairStep(g.Context(), (*ownEdit).beginRepair))
	g.setFeatures(g.own().Aside, 0)
}

func (g *examinedGuest) startStandIn() {
	allowStandIns(g.T)
	i, err := g.h.Inspect(g.Context(), "mover")
	must(g.T, err)
	s := &standIn{host: g.h, guest: i, name: virt.StandInName(g.uuid), uuid: uuid.New().String(), target: "vda"}
	must(g.T, s.create(g.Context()))
	g.Cleanup(func() {
		must(g.T, s.destroy(context.Background()))
		s.hold(nil)
	})
}

// replaceBaseState sets what each QEMU reports about the image below an overlay.
func replaceBaseState(t *testing.T, s baseState) {
	replaceForTest(t, &queryBase, func(context.Context, guestHost, string, string) (baseState, error) { return s, nil })
}

func TestWhichImagesAreRepairedAndChecked(t *testing.T) {
	change := func(f func(*Own)) func(*examinedGuest) { return func(g *examinedGuest) { g.changeOwn(f) } }
	overlay := func(g *examinedGuest) { g.overlay() }
	for name, c := range map[string]struct {
		dirty   bool
		change  func(*examinedGuest)
		repairs int
		checked bool
		err     string
	}{
		"a closed one":                 {false, func(*examinedGuest) {}, 0, true, ""},
		"a closed one below a copy":    {false, overlay, 0, true, ""},
		"a dirty one":                  {true, func(*examinedGuest) {}, 1, true, ""},
		"a dirty one below a copy":     {true, overlay, 0, false, ""},
		"one below an unreadable copy": {true, func(g *examinedGuest) { makeUnreadable(g.T, g.overlay()) }, 0, false, ""},
		"one in a merge":               {true, change(func(o *Own) { o.Merging = true }), 0, false, ""},
		"an unfit one":                 {true, change(func(o *Own) { o.Unfit = "it is thin" }), 0, false, ""},
		"a raw one":                    {true, change(func(o *Own) { o.Format = "raw" }), 0, false, ""},
		"a damaged one":                {true, change(func(o *Own) { o.Damage = "bad" }), 0, false, ""},
		"one in place":                 {true, change(func(o *Own) { o.IsAside = false }), 0, false, ""},
		"one that a crash left lent":   {true, func(g *examinedGuest) { must(g.T, os.Rename(g.own().Aside, g.path)) }, 1, true, ""},
		"a missing one":                {true, func(g *examinedGuest) { must(g.T, os.Remove(g.own().Aside)) }, 0, false, "no such file"},
		"a locked one":                 {true, (*examinedGuest).lock, 0, false, ErrImageInUse.Error()},
		"one whose guest runs":         {true, func(g *examinedGuest) { must(g.T, g.domain.Create()) }, 0, false, ErrImageInUse.Error()},
		"a dirty one that has changed": {true, change(func(o *Own) { o.Version.Size++ }), 0, false, "has changed"},
		"a closed one that has":        {false, change(func(o *Own) { o.Version.Size++ }), 0, false, "has changed"},
		"one that QEMU fails on":       {true, func(g *examinedGuest) { g.during = func() error { return errStepFailed } }, 1, false, errStepFailed.Error()},
		"one whose stand-in runs":      {true, (*examinedGuest).startStandIn, 0, false, ErrImageInUse.Error()},
		"one on the network":           {true, change(func(o *Own) { o.Path = cephA }), 0, false, ""},
		"a checked one":                {true, change(func(o *Own) { o.Checked = true }), 0, true, ""},
		"one in an interrupted repair": {true, func(g *examinedGuest) { g.overlay(); g.interruptRepair() }, 1, true, ""},
		"a lent one that keeps the name": {true, func(g *examinedGuest) {
			replaceForTest(g.T, &appArmorProfiles, g.TempDir())
			makeUnreadable(g.T, appArmorProfiles+"/libvirt-"+g.uuid)
			must(g.T, os.Rename(g.own().Aside, g.path))
		}, 0, false, "is a directory"},
		"one that is on loan": {true, func(g *examinedGuest) {
			aside := g.own().Aside
			loans.add(aside, 1)
			g.Cleanup(func() { loans.add(aside, -1) })
		}, 0, false, ErrImageInUse.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			g := newExaminedGuest(t, c.dirty)
			var log strings.Builder
			g.h.Log = slog.New(slog.NewTextHandler(&log, nil))
			c.change(g)
			wantError(t, ExamineOwn(t.Context(), g.h, g.uuid), c.err)
			if want := c.repairs > 0 && c.err == ""; strings.Contains(log.String(), "repaired an image") != want {
				t.Errorf("got the log %q, want a repair in it: %t", &log, want)
			}
			if o := g.own(); g.repairs != c.repairs || o.Checked != c.checked || o.Repairing {
				t.Errorf("got %d repairs and %+v, want %d, and a check: %t", g.repairs, o, c.repairs, c.checked)
			}
		})
	}
}

// Other guests may lie on the template too, so only the bases of hamgr's overlays are repaired.
func TestTemplateOfAnOwnersImageIsNotRepaired(t *testing.T) {
	g, dir := newExaminedGuest(t, false), realTempDir(t)
	template, top := dir+"/template.qcow2", dir+"/clone.qcow2"
	writeQcow2(t, template, "")
	g.setFeatures(template, 1)
	must(t, os.WriteFile(top, qcow2.Header{BackingFile: template, BackingFormat: "qcow2"}.Bytes(), 0o600))
	domain, err := guestxml.Parse(`<domain><name>web</name><devices><disk type="file" device="disk">` +
		`<driver type="qcow2"/><source file="` + top + `"/><target dev="vda"/></disk></devices></domain>`)
	must(t, err)
	err = repairBases(t.Context(), g.h, virt.Info{Name: "web", UUID: g.uuid, Domain: domain})
	if err != nil || g.repairs != 0 {
		t.Errorf("got %d repairs and %v, want none", g.repairs, err)
	}
}

func TestRepairOutlastsItsCaller(t *testing.T) {
	g := newExaminedGuest(t, true)
	ctx, cancel := context.WithCancel(t.Context())
	proceed := make(chan struct{})
	g.during = func() error {
		cancel()
		check.Receive(t, proceed, "the repair may end")
		return nil
	}
	wantError(t, g.own().Prepare(ctx, g.h, g.uuid), ErrRepairing.Error())
	wantError(t, g.beginMerge(), errNotClosed.Error())
	close(proceed)
	check.Until(t, "the repair has ended", func() bool { return !g.own().Repairing })
	must(t, errors.Join(ExamineOwn(t.Context(), g.h, g.uuid), g.prepare()))
	if g.repairs != 1 {
		t.Errorf("got %d repairs, want one", g.repairs)
	}
}

func TestRepairNeedsAnImageThatIsStillTheSame(t *testing.T) {
	g := newExaminedGuest(t, true)
	earlier := g.own()
	wantError(t, earlier.Prepare(t.Context(), withoutLibvirt(t, g.h), g.uuid), virt.ErrClosed.Error())
	g.changeOwn(func(o *Own) { o.Merging = true })
	wantError(t, g.prepare(), ErrImageInUse.Error())
	g.changeOwn(func(o *Own) { o.Merging, o.IsAside = false, false })
	wantError(t, earlier.Prepare(t.Context(), g.h, g.uuid), ErrImageInUse.Error())
	g.changeOwn(func(o *Own) { o.IsAside, o.Stamp = true, "later" })
	wantError(t, earlier.Prepare(t.Context(), g.h, g.uuid), ErrImageInUse.Error())

	wantError(t, repairImage(t.Context(), withoutLibvirt(t, g.h), earlier.Aside), virt.ErrClosed.Error())
	wantError(t, repairImage(t.Context(), g.h, g.path), "no such file")
	g.during = func() error { return errStepFailed }
	wantError(t, repairImage(t.Context(), g.h, earlier.Aside), errStepFailed.Error())
}

func TestCheckOfAnImageThatIsNotSound(t *testing.T) {
	g := newExaminedGuest(t, true)
	wantError(t, g.own().checkMetadata(t.Context(), g.h, g.uuid), errNotClosed.Error())
	wantError(t, checkClosed(t.Context(), g.path), "no such file")
	wantError(t, checkClosed(t.Context(), writeImage(t, g.path)), "no qcow2 header")
	if o := g.own(); o.Checked || o.Damage != "" {
		t.Errorf("got %+v, want no verdict on a dirty image", o)
	}
}

func TestMergeDependsOnWhatQEMUHasRead(t *testing.T) {
	for name, c := range map[string]struct {
		dirty, writable, merging, checked bool
		own, shared                       string
	}{
		"a closed image":                 {},
		"a dirty one":                    {dirty: true, checked: true, own: "not closed", shared: "not closed"},
		"a dirty one after a crash":      {dirty: true, merging: true, checked: true, own: "not closed", shared: "not closed"},
		"its own merge was cancelled":    {dirty: true, writable: true, merging: true, checked: true},
		"an earlier release's merge was": {writable: true, merging: true, own: "not closed"},
		"a merge of the user was":        {writable: true, checked: true, own: "not closed"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newExaminedGuest(t, false)
			g.defineWith("<source", "<alias name='ua-vda'/><source")
			g.changeOwn(func(o *Own) { o.Merging, o.Checked = c.merging, c.checked })
			base := imageInfo{File: g.own().Aside, Format: "qcow2", Dirty: c.dirty}
			var failing string
			replaceForTest(t, &monitorOf, func(guestHost, string) *qmp.Client {
				return qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
					switch command {
					case failing:
						return nil, errStepFailed
					case "query-block":
						return []qemuOptions{{"qdev": "ua-vda", "inserted": driveInfo{Image: imageInfo{Backing: &base}}}}, nil
					}
					return []qemuOptions{
						{"image": imageInfo{File: "/overlay", Format: "qcow2"}}, {"image": imageInfo{File: base.File, Format: "file"}},
						{"image": base, "ro": !c.writable},
					}, nil
				}))
			})
			o := ownOverlay{overlay: overlay{guest: "mover", target: "vda", own: g.own()}}
			disk := Disk{Target: "vda", Backing: &Image{Path: base.File, Format: "qcow2"}}
			wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "mover"), c.own)
			wantError(t, checkSharedBase(t.Context(), g.h, "mover", disk), c.shared)

			wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "undefined"), virt.ErrNoDomain.Error())
			wantError(t, checkSharedBase(t.Context(), g.h, "mover", Disk{Target: "vdb"}), "did not report")
			for _, failing = range []string{"query-block", "query-named-block-nodes"} {
				wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "mover"), errStepFailed.Error())
			}
		})
	}
}

func TestImageIsCheckedAgainAfterAnInterruptedMerge(t *testing.T) {
	g := newExaminedGuest(t, false)
	must(t, errors.Join(ExamineOwn(t.Context(), g.h, g.uuid), g.beginMerge()))
	g.setFeatures(g.own().Aside, 2)
	replaceBaseState(t, baseState{})
	o := ownOverlay{overlay: overlay{target: "vda", own: g.own()}}
	wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "mover"), "is damaged")
}

func TestWhichImagesAreNoBaseForANewOverlay(t *testing.T) {
	g := newExaminedGuest(t, true)
	g.changeOwn(func(o *Own) { o.Format = "raw" }) // Its guest has written that header.
	if err := g.prepare(); err != nil || g.repairs != 0 {
		t.Errorf("got %d repairs of a raw image and %v, want none", g.repairs, err)
	}
	g.changeOwn(func(o *Own) { o.Format, o.Damage = "qcow2", "bad" })
	wantError(t, g.prepare(), "is damaged (bad), so hamgr does not write to it")

	t.Log("An overlay only reads its base, so a check without a result does not prevent it.")
	g.changeOwn(func(o *Own) { o.Damage = "" })
	unchecked := g.own()
	g.setFeatures(unchecked.Aside, 0)
	makeUnreadable(t, string(ownFile(g.h, g.uuid)))
	must(t, unchecked.Prepare(t.Context(), g.h, g.uuid))
}

func TestUnfinishedCheckIsNoResult(t *testing.T) {
	g := newExaminedGuest(t, false)
	unchecked := g.own()
	ctx, cancel := context.WithCancel(t.Context())
	must(t, checks.turns.Acquire(ctx, maxExaminations))
	cancel()
	wantError(t, unchecked.checkMetadata(ctx, g.h, g.uuid), context.Canceled.Error())
	checks.turns.Release(maxExaminations)
	must(t, unchecked.checkMetadata(t.Context(), g.h, g.uuid))
}

func TestCheckDuringARepairIsNoResult(t *testing.T) {
	g := newExaminedGuest(t, true)
	g.interruptRepair()
	wantError(t, g.own().checkMetadata(t.Context(), g.h, g.uuid), ErrRepairing.Error())
}

func TestRepairExcusesOnlyItsOwnWrites(t *testing.T) {
	g := newExaminedGuest(t, true)
	aside := g.own().Aside
	o := overlay{base: aside, record: baseRecord(g.own().Version, false)}
	g.during = func() error { return os.Truncate(aside, 1<<20) }
	must(t, ExamineOwn(t.Context(), g.h, g.uuid))
	o.own = g.own()
	_, err := o.compare(t.Context())
	must(t, err)

	must(t, os.Truncate(aside, 2<<20))
	if _, err := o.compare(t.Context()); !isBaseChanged(err) {
		t.Errorf("got %v after a later write, want a changed base", err)
	}
}

func TestRepairLastsUntilItsQEMUHasExited(t *testing.T) {
	g := newExaminedGuest(t, true)
	g.interruptRepair()
	g.lock()
	synctest.Test(t, func(t *testing.T) {
		if err := g.repairStep(t.Context(), (*ownEdit).endRepair); err == nil || !g.own().Repairing {
			t.Errorf("got %v and %+v, want an unfinished repair", err, g.own())
		}
	})
}

func TestRepairLastsUntilItsDeviceIsReadOnly(t *testing.T) {
	g := newExaminedGuest(t, true)
	g.interruptRepair()
	g.changeOwn(func(o *Own) { o.Block, o.Name = true, "" }) // The kernel cannot protect a file.
	wantError(t, g.repairStep(t.Context(), (*ownEdit).endRepair), "change the write protection")
	if o := g.own(); !o.Repairing {
		t.Errorf("got %+v, want an unfinished repair", o)
	}
}

func TestVolumeStaysReadOnlyIfItsRepairIsNotRecorded(t *testing.T) {
	v := newLeftVolume(t)
	must(t, v.setAside())
	wantError(t, v.repairStep(t.Context(), func(e *ownEdit, ctx context.Context, o *Own) error {
		makeUnreadable(t, string(ownFile(v.h, v.uuid)))
		return e.beginRepair(ctx, o)
	}), "record the own images")
	v.wantWritable(false)
}

// Each access to the image fails once. That must be reported, and must not count as damage.
func TestFailedAccessDuringARepairOrACheck(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_OPENAT, "open", 1)
		interceptAlso(unix.SYS_LSEEK, "seek", -1)
		interceptAlso(unix.SYS_NEWFSTATAT, "stat", 1)
		examine := func(g *examinedGuest) error { return ExamineOwn(g.Context(), g.h, g.uuid) }
		repair := func(g *examinedGuest) error { return g.own().repair(g.Context(), g.h, g.uuid) }
		for name, dirty := range map[string]bool{"open": false, "seek": false, "statx": true, "access": true, "flush": true} {
			work := map[bool]func(*examinedGuest) error{false: examine, true: repair}[dirty]
			for step, reached := int32(1), true; reached; step++ {
				reached = false
				t.Run(fmt.Sprint(name, step), func(t *testing.T) {
					g := newExaminedGuest(t, dirty)
					failing := inject.Call{Name: name, Path: g.own().Aside}
					var count atomic.Int32
					var err error
					calls.during(t, func(c inject.Call) unix.Errno {
						if c == failing && count.Add(1) == step {
							return unix.EIO
						}
						return 0
					}, func() { err = work(g) })

					if reached = count.Load() >= step; errors.Is(err, unix.EIO) != reached || count.Load() == 0 {
						t.Errorf("got %v after %d such calls, want an I/O error: %t", err, count.Load(), reached)
					}
					if err := examine(g); err != nil || !g.own().Checked {
						t.Errorf("got %v and %+v at the next attempt, want a sound image", err, g.own())
					}
				})
			}
		}

		g := newExaminedGuest(t, true)
		calls.failing(t, inject.Call{Name: "stat", Path: g.own().Aside}, func() { wantError(t, repair(g), unix.EIO.Error()) })
	})
}

func TestUncheckedImageIsCheckedBeforeAMerge(t *testing.T) {
	g := newExaminedGuest(t, false)
	aside := g.own().Aside
	info, err := os.Stat(aside)
	must(t, err)
	g.setFeatures(aside, 2)
	must(t, os.Chtimes(aside, info.ModTime(), info.ModTime()))
	replaceBaseState(t, baseState{})
	o := ownOverlay{overlay: overlay{target: "vda", own: g.own()}}
	wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "mover"), "is damaged")

	for base, want := range map[string]string{aside: "marked it as corrupt", cephA: ""} {
		wantError(t, checkSharedBase(t.Context(), g.h, "mover", Disk{Backing: &Image{Path: base, Format: "qcow2"}}), want)
	}
}

func TestNoMergeByAQEMUThatHasAnotherImageOpen(t *testing.T) {
	g := asideFile(t)
	replaceBaseState(t, baseState{})
	replaceForTest(t, &qemuPID, func(string) int { return os.Getpid() })
	o := ownOverlay{overlay: overlay{target: "vda", own: g.own()}}
	must(t, os.Rename(o.own.Aside, g.path))
	f, err := os.Open(g.path)
	must(t, err)
	defer f.Close()
	must(t, o.checkSound(t.Context(), g.h, g.uuid, "mover")) // The name is lent to the guest's own image.

	writeImage(t, o.own.Aside)
	wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "mover"), "runs on top of another image")
}

func TestNoMergeIfQEMUReportsNoBase(t *testing.T) {
	g := newExaminedGuest(t, false)
	g.defineWith("<source", "<alias name='ua-vda'/><source")
	replaceForTest(t, &monitorOf, func(guestHost, string) *qmp.Client {
		return qmp.New(qmptest.NewMonitor(func(string, json.RawMessage, []*os.File) (any, error) {
			return []qemuOptions{{"qdev": "ua-vda", "inserted": driveInfo{}}}, nil
		}))
	})
	wantError(t, checkSharedBase(t.Context(), g.h, "mover", Disk{Target: "vda"}), "did not report")
}

// dirtyShare is a guest that is off, and whose disk is an overlay on a dirty shared image.
type dirtyShare struct {
	*examinedGuest
	base, top string
}

func newDirtyShare(t *testing.T) *dirtyShare {
	g := &dirtyShare{examinedGuest: newExaminedGuest(t, true)}
	g.layOverlay(overlayName("vda"), g.dirtyImage(realTempDir(t)+"/shared.qcow2"), "qcow2")
	g.during = func() error { return os.Truncate(g.base, 1<<20) }
	return g
}

func (g *dirtyShare) inCopy(name string) string {
	return writeImage(g.T, g.h.Images.Own+"/mover."+g.uuid+"/2/"+name)
}

func (g *dirtyShare) dirtyImage(path string) string {
	writeQcow2(g.T, path, "")
	g.setFeatures(path, 1)
	return path
}

func (g *dirtyShare) layOverlay(name, base, format string) {
	g.base, g.top = base, g.inCopy(name)
	version, err := versionOfBase(g.Context(), base)
	must(g.T, errors.Join(err, os.WriteFile(g.top, qcow2.Header{BackingFile: base, BackingFormat: format}.Bytes(), 0o600),
		os.Truncate(g.top, 4096), storage.RecordBase(g.top, baseRecord(version, false))))
	g.defineTop("qcow2")
}

func (g *dirtyShare) defineTop(format string) {
	(&returnedGuest{t: g.T, host: g.h}).define(g.top, format)
}

func TestWhichBasesOfAStoppedGuestAreRepaired(t *testing.T) {
	shared, own := overlayName("vda"), storage.OwnOverlayName("vda")
	for name, c := range map[string]struct {
		change  func(*dirtyShare)
		repairs int
		err     string
	}{
		"a dirty shared image":           {func(*dirtyShare) {}, 1, ""},
		"a closed one":                   {func(g *dirtyShare) { g.setFeatures(g.base, 0) }, 0, ""},
		"a raw one":                      {func(g *dirtyShare) { g.layOverlay(shared, g.base, "raw") }, 0, ""},
		"a locked one":                   {func(g *dirtyShare) { g.lockFile(g.base) }, 0, ErrImageInUse.Error()},
		"a changed one":                  {func(g *dirtyShare) { must(g.T, os.Truncate(g.base, 2<<20)) }, 0, "has changed below"},
		"a missing one":                  {func(g *dirtyShare) { must(g.T, os.Remove(g.base)) }, 0, "no such file"},
		"one that QEMU fails on":         {func(g *dirtyShare) { g.during = func() error { return errStepFailed } }, 1, errStepFailed.Error()},
		"one below a missing overlay":    {func(g *dirtyShare) { must(g.T, os.Remove(g.top)) }, 0, "no such file"},
		"one that a raw disk names":      {func(g *dirtyShare) { g.defineTop("raw") }, 0, ""},
		"none":                           {func(g *dirtyShare) { writeQcow2(g.T, g.top, "") }, 0, ""},
		"a copy":                         {func(g *dirtyShare) { g.layOverlay(shared, g.dirtyImage(g.inCopy("lower")), "qcow2") }, 0, ""},
		"an own image":                   {func(g *dirtyShare) { g.layOverlay(own, g.own().Aside, "qcow2") }, 1, ""},
		"one that is not set aside here": {func(g *dirtyShare) { g.layOverlay(own, g.base, "qcow2") }, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			g := newDirtyShare(t)
			c.change(g)
			i, err := g.h.Inspect(t.Context(), "mover")
			must(t, err)
			wantError(t, repairBases(t.Context(), g.h, i), c.err)
			if _, record, _ := storage.BaseOf(g.top); g.repairs != c.repairs || record.Merging {
				t.Errorf("got %d repairs and %+v, want %d, and no excuse for later writes", g.repairs, record, c.repairs)
			}
			if c.repairs > 0 {
				must(t, CheckBasesOf(t.Context(), g.h, "mover"))
			}
		})
	}
}

func TestWritesOfARepairAreExcusedUntilItsQEMUHasExited(t *testing.T) {
	g := newDirtyShare(t)
	g.during = func() error { g.lockFile(g.base); return errStepFailed }
	o, err := readOverlay(t.Context(), "mover", "vda", g.top)
	must(t, err)
	synctest.Test(t, func(t *testing.T) { wantError(t, o.repairShared(t.Context(), g.h), errStepFailed.Error()) })
	if _, record, err := storage.BaseOf(g.top); !record.Merging {
		t.Errorf("got %+v and %v, want QEMU's later writes to be excused", record, err)
	}
}

func TestBasesAreRepairedOnlyWhileTheirGuestIsOff(t *testing.T) {
	for name, do := range map[string]func(g *dirtyShare, uuid string) error{
		"before a start": func(g *dirtyShare, uuid string) error { return SettleBeforeStart(g.Context(), g.h, "mover", uuid) },
		"before a merge": func(g *dirtyShare, uuid string) error {
			_, err := MergeOverlays(g.Context(), g.h, "mover", uuid, nil)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newDirtyShare(t)
			must(t, errors.Join(do(g, "namesake"), g.domain.Create(), g.domain.Suspend()))
			_ = do(g, g.uuid) // The test driver cannot merge.
			if g.repairs != 0 {
				t.Errorf("got %d repairs for a namesake and an active guest, want none", g.repairs)
			}
			if must(t, errors.Join(g.domain.Destroy(), do(g, g.uuid))); g.repairs != 1 {
				t.Errorf("got %d repairs, want one", g.repairs)
			}
			(&returnedGuest{t: t, note: mergeNote{UUID: g.uuid}}).wantMergesUnlocked()
		})
	}
}

func TestSharedImageIsNotRepairedDuringOtherWorkOnTheDisks(t *testing.T) {
	g := newDirtyShare(t)
	unlock, err := lockMerges(t.Context(), g.uuid)
	must(t, err)
	defer unlock()
	if _, err := MergeOverlays(t.Context(), g.h, "mover", g.uuid, nil); err != nil || g.repairs != 0 {
		t.Errorf("got %d repairs and %v, want none", g.repairs, err)
	}
}

func TestRunningGuestCountsAsAUserOfItsImage(t *testing.T) {
	g := newExaminedGuest(t, false)
	must(t, checkNoQEMU(t.Context(), g.h, g.uuid))
	must(t, g.domain.Create())
	wantError(t, checkNoQEMU(t.Context(), g.h, g.uuid), ErrImageInUse.Error())
	must(t, checkNoQEMU(t.Context(), g.h, uuid.New().String()))
}

func TestStandInAndTrialCountAsTheGuest(t *testing.T) {
	g := leftFile(t)
	for _, name := range []string{virt.StandInName(g.uuid), virt.TrialName(g.uuid)} {
		must(t, g.h.WithConnection(t.Context(), "start a copy", func(c *libvirt.Connect) error {
			d, err := c.DomainCreateXML("<domain type='test'><name>"+name+"</name><memory>1024</memory>"+
				"<os><type>hvm</type></os><devices>"+fileDisk("vda", g.path)+"</devices></domain>", 0)
			if err != nil {
				return err
			}
			return d.Free()
		}))
		if err := checkNoQEMU(t.Context(), g.h, g.uuid); !errors.Is(err, ErrImageInUse) {
			t.Errorf("%s: got %v, want %v", name, err, ErrImageInUse)
		}
		if used, err := usedByOthers(t.Context(), g.h, g.uuid, g.path); used || err != nil {
			t.Errorf("%s: got another user: %t (%v), want none", name, used, err)
		}
		must(t, g.h.Destroy(t.Context(), name))
	}
}
