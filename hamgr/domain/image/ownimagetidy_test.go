package image

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
)

func (g leftGuest) tryTidy(h *virt.Host, protected bool) ([]Own, error) {
	return TidyOwn(g.Context(), h, g.uuid, func() bool { return protected }, func() bool { return !protected })
}

func (g leftGuest) restoreBackup() {
	must(g.T, os.WriteFile(g.path, []byte("backup"), 0o600))
}

// runFromNewFile leaves what a move of the disk to the owner's name does.
func (g leftGuest) runFromNewFile() {
	g.restoreBackup()
	must(g.T, g.domain.Create())
}

func (g leftGuest) retire(target, to string) error {
	return RetireOwn(g.Context(), g.h, g.uuid, apiv1.MovedDisk{Target: target, To: to}, func(Own) bool { return true })
}

func TestImageInPlaceIsRecordedWhileItsGuestIsProtected(t *testing.T) {
	g := leftFile(t)
	if _, err := g.tryTidy(withoutLibvirt(t, g.h), true); g.own().Path != g.path || err != nil {
		t.Errorf("got %+v and %v, want the image, and no call to libvirt", g.own(), err)
	}
	g.tidy(false)
	g.wantNoRecord()
}

func TestSetAsideImageOutlastsTheProtection(t *testing.T) {
	g := asideFile(t)
	g.tidy(false)
	g.wantAside()

	must(t, os.Truncate(g.own().Aside, 1))
	g.tidy(false)
	g.wantFiles("web.img.hamgr-base")
	if o := g.own(); !o.IsAside {
		t.Errorf("got %+v, want the changed file to stay recorded", o)
	}
}

func TestTakenNameIsReportedOnlyIfNoGuestUsesIt(t *testing.T) {
	for name, change := range map[string]func(leftGuest){
		"the name is free":     func(leftGuest) {},
		"another guest has it": func(g leftGuest) { g.restoreBackup(); defineNeighbour(g.T, g.h, fileDisk("vda", g.path)) },
		"the image is retired": func(g leftGuest) { g.restoreBackup(); g.changeOwn(func(o *Own) { o.Retired = true }) },
		"both names are free":  func(g leftGuest) { must(g.T, os.Remove(g.own().Aside)) },
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			change(g)
			before, _ := lookAt(t.Context(), g.path)
			taken := g.tidy(true)
			if after, _ := lookAt(t.Context(), g.path); len(taken) > 0 || after != before {
				t.Errorf("got %+v, and %+v at the name, want nothing, and %+v", taken, after, before)
			}
		})
	}

	g := asideFile(t)
	g.restoreBackup()
	if taken, err := g.tryTidy(withoutLibvirt(t, g.h), true); len(taken) > 0 || !errors.Is(err, virt.ErrClosed) {
		t.Errorf("got %+v and %v without libvirt, want only the error", taken, err)
	}
}

func TestImageThatItsOwnerHasRenamedBack(t *testing.T) {
	for name, c := range map[string]struct{ protected, mixed, retired, want bool }{
		"of a protected guest":    {protected: true},
		"of an unprotected guest": {want: true},
		"with a part of a merge":  {mixed: true},
		"that was retired":        {protected: true, retired: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			must(t, os.Rename(g.own().Aside, g.path))
			g.changeOwn(func(o *Own) { o.Mixed, o.Merging, o.Retired = c.mixed, c.mixed, c.retired })
			g.tidy(c.protected)
			images := recordedImages(t, g.h, g.uuid) // A retired image in place needs no record.
			if (len(images) == 0) != c.want || len(images) > 0 && (images[0].IsAside || images[0].Merging || images[0].Retired) {
				t.Errorf("got %+v, want an image in place that is forgotten: %t", images, c.want)
			}
		})
	}
}

func TestMovedDiskDeletesOnlyTheImageThatItHasReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		move    func(leftGuest) error
		retired bool
	}{
		"another disk":    {func(g leftGuest) error { g.runFromNewFile(); return g.retire("vdb", g.path) }, false},
		"a stopped guest": {func(g leftGuest) error { g.restoreBackup(); return g.retire("vda", g.path) }, true},
		"a retired image": {func(g leftGuest) error {
			g.runFromNewFile()
			g.changeOwn(func(o *Own) { o.Retired = true })
			return g.retire("vda", g.path)
		}, true},
		"an image in use": {func(g leftGuest) error {
			g.runFromNewFile()
			g.changeOwn(func(o *Own) { o.IsAside = false })
			return g.retire("vda", g.path)
		}, true},
		"another name": {func(g leftGuest) error {
			to := writeImage(g.T, g.path+".2")
			g.defineWith(g.path, to)
			return errors.Join(g.domain.Create(), g.retire("vda", to))
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			must(t, c.move(g))
			g.wantData(g.path+".hamgr-base", "data")
			if got := recordedImages(t, g.h, g.uuid); len(got) != 1 || got[0].Retired != c.retired {
				t.Errorf("got %+v, want one image that is retired: %t", got, c.retired)
			}
		})
	}
}

func TestImageThatCannotBeDeletedStaysRecorded(t *testing.T) {
	g := asideFile(t)
	g.runFromNewFile()
	makeUnreadable(t, g.own().Aside)
	wantError(t, g.retire("vda", g.path), "delete the outdated image")
	if got := recordedImages(t, g.h, g.uuid); len(got) != 1 || !got[0].Retired {
		t.Errorf("got %+v, want a retired image", got)
	}
}

func TestSnapshotsOfASetAsideImage(t *testing.T) {
	path := t.TempDir() + "/web"
	writeQcow2(t, path, "")
	header, err := os.ReadFile(path)
	must(t, err)
	for _, c := range []struct {
		format string
		count  byte
		want   bool
	}{{"qcow2", 0, false}, {"qcow2", 1, true}, {"raw", 1, false}} {
		header[63] = c.count
		must(t, os.WriteFile(path, header, 0o600))
		if got, err := (Own{Aside: path, Format: c.format}).HasSnapshots(t.Context()); got != c.want || err != nil {
			t.Errorf("%+v: got %t and %v", c, got, err)
		}
	}
}

// adoption is the state that an earlier release has left of a guest that last ran from its image.
type adoption struct {
	*testing.T
	h    *virt.Host
	path string
	last diskRecord
	p    core.Protection
}

func (a *adoption) origin(path string) { a.p.Origins["vda"] = core.Origin{Path: path, Format: "raw"} }

func (a *adoption) returnTo(path string) { a.last = diskRecord{Disks: onVDA(path), Generation: 5} }

func TestWhichImagesOfAnEarlierReleaseAreAdopted(t *testing.T) {
	onCopy := func(a *adoption) { a.returnTo(writeImage(a.T, a.h.Images.Own+"/g/3/vda.raw")) }
	qcow2Of := func(version byte, size uint64) func(*adoption) {
		return func(a *adoption) {
			onCopy(a)
			a.p.Origins["vda"] = core.Origin{Path: a.path, Format: "qcow2"}
			content := append(qcow2.Header{Size: size}.Bytes(), make([]byte, 1<<16)...)
			content[7] = version
			must(a.T, os.WriteFile(a.path, content, 0o600))
		}
	}
	// A resync renames the copy that a guest has left, and a replica on a third host lets it be deleted.
	leftCopy := func(format string, size int64) func(*adoption) {
		return func(a *adoption) {
			last := a.h.Images.Own + "/g/3/vda." + format
			a.last = diskRecord{Disks: map[string]Image{"vda": {Path: last, Format: format}}, Contents: map[string]content{last: {Size: size}}}
		}
	}
	for name, c := range map[string]struct {
		change   func(*adoption)
		images   int
		timeline uint64
		err      string
	}{
		"it is the guest's newest":      {change: func(*adoption) {}, images: 1, timeline: 4},
		"it is of an earlier timeline":  {change: func(a *adoption) { a.last.Generation = 4 }, images: 1},
		"the guest is on a copy":        {change: onCopy, images: 1},
		"a namesake of another size":    {change: func(a *adoption) { onCopy(a); must(a.T, os.Truncate(a.path, 1<<20)) }},
		"qcow2 of the copy's size":      {change: qcow2Of(3, 4096), images: 1},
		"qcow2 of version 2":            {change: qcow2Of(2, 4096), images: 1},
		"qcow2 of another size":         {change: qcow2Of(3, 8192)},
		"the copy is gone":              {change: func(a *adoption) { a.returnTo(a.h.Images.Own + "/g/3/vda.raw") }},
		"the guest has left its copy":   {change: leftCopy("raw", 4096), images: 1},
		"it has left a larger copy":     {change: leftCopy("raw", 8192)},
		"it has left an overlay":        {change: leftCopy("qcow2", 4096)},
		"the guest has another image":   {change: func(a *adoption) { a.returnTo("/other") }},
		"the guest never had this disk": {change: func(a *adoption) { a.last.Disks = nil }},
		"it is on the network":          {change: func(a *adoption) { onCopy(a); a.origin(cephA); a.h = withoutLibvirt(a.T, a.h) }},
		"its pool is undefined":         {change: func(a *adoption) { onCopy(a); a.origin("undefined/web") }},
		"it has been deleted":           {change: func(a *adoption) { onCopy(a); must(a.T, os.Remove(a.path)) }},
		"it has been replaced":          {change: func(a *adoption) { must(a.T, os.Rename(writeImage(a.T, a.path+"2"), a.path)) }},
		"it is copied from a share": {change: func(a *adoption) {
			a.h.Images.Shared, a.p.CopyShared = []string{filepath.Dir(a.path)}, true
		}, images: 1, timeline: 4},
		"it is recorded": {change: func(a *adoption) {
			must(a.T, ownFile(a.h, "u").Store(OwnRecord{Images: []Own{{Target: "vda", Timeline: 9}}}))
		}, images: 1, timeline: 9},
		"another disk is recorded": {change: func(a *adoption) {
			must(a.T, ownFile(a.h, "u").Store(OwnRecord{Images: []Own{{Target: "vdb"}}}))
		}, images: 2},
		"its pool cannot be asked": {change: func(a *adoption) {
			a.origin("pool/web")
			a.h = withoutLibvirt(a.T, a.h)
		}, err: virt.ErrClosed.Error()},
		"its storage is not mounted": {change: func(a *adoption) {
			a.last.Identities[a.path] = storageid.ID{Name: a.path, File: storageid.Node{Inode: 1}, Mount: a.path + ".d"}
		}, err: "not mounted"},
		"the copy's pool is not mounted": {change: func(a *adoption) {
			last := a.h.Images.Own + "/g/3/vda.raw"
			a.returnTo(last)
			a.last.Identities = map[string]storageid.ID{last: {Name: last, File: storageid.Node{Inode: 1}, Mount: a.path + ".d"}}
		}, err: "not mounted"},
		"it cannot be examined": {change: func(a *adoption) { onCopy(a); a.origin(a.path + "/below") }, err: "not a directory"},
	} {
		t.Run(name, func(t *testing.T) {
			a := &adoption{T: t, h: moveHost(t), path: writeImage(t, realTempDir(t)+"/web.img")}
			id, err := storageid.Identify(t.Context(), a.path)
			must(t, err)
			a.last = diskRecord{Disks: onVDA(a.path), Generation: 5, Identities: map[string]storageid.ID{a.path: id}}
			a.p = core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Origins: map[string]core.Origin{}}}
			a.p.DisksSince = 4
			a.origin(a.path)
			c.change(a)
			must(t, a.last.save(recordPath(a.h, "g1")))

			wantError(t, AdoptOwn(t.Context(), a.h, a.p, true), c.err)
			r, err := LoadOwn(a.h, "u")
			if len(r.Images) != c.images || err != nil || c.images > 0 && (r.Guest != "g1" || r.Images[0].Timeline != c.timeline) {
				t.Errorf("got %+v and %v, want %d images of g1 and the timeline %d", r, err, c.images, c.timeline)
			}
		})
	}
}

func TestNothingIsAdoptedWithoutTheRecordOfTheNewestImages(t *testing.T) {
	h := recordHost(t)
	makeUnreadable(t, recordPath(h, "g1"))
	wantError(t, AdoptOwn(t.Context(), h, core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}}, true), "is a directory")
}

func TestFileInAPoolKeepsItsNameWhenItIsMoved(t *testing.T) {
	for origin, want := range map[core.Origin]string{
		{Path: "default/web.img", Format: "raw"}:      "web.img",
		{Path: "default/web.img", Format: "vmdk"}:     "g-vda.qcow2",
		{Path: "vg/web", Format: "raw"}:               "g-vda.raw",
		{Path: "/dev/vg/web.img", Format: "raw"}:      "g-vda.raw",
		{Path: "rbd://m1/vms/web.img", Format: "raw"}: "g-vda.raw",
	} {
		dir := t.TempDir()
		if got, _ := chooseFile(dir, "g-vda", origin, map[string]bool{}); strings.TrimPrefix(got, dir+"/") != want {
			t.Errorf("%+v: got %s, want %s", origin, got, want)
		}
	}
}
