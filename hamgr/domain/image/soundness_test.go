package image

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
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

func (g *examinedGuest) lock() {
	f, err := os.Open(g.own().Aside)
	must(g.T, err)
	g.Cleanup(func() { f.Close() })
	must(g.T, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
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
		"one that is on loan": {true, func(g *examinedGuest) {
			aside := g.own().Aside
			loans.add(aside, 1)
			g.Cleanup(func() { loans.add(aside, -1) })
		}, 0, false, ErrImageInUse.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			g := newExaminedGuest(t, c.dirty)
			c.change(g)
			wantError(t, ExamineOwn(t.Context(), g.h, g.uuid), c.err)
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
	g.changeOwn(func(o *Own) { o.Merging, o.Stamp = false, "later" })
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
	replaceForTest(t, &queryBase, func(context.Context, guestHost, string, string) (baseState, error) { return baseState{}, nil })
	o := ownOverlay{overlay: overlay{target: "vda", own: g.own()}}
	wantError(t, o.checkSound(t.Context(), g.h, g.uuid, "mover"), "is damaged")
}
