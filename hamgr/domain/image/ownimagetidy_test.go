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

// A backup job may make such a link.
func TestHardLinkAtTheOwnersNameIsAnotherFile(t *testing.T) {
	g := asideFile(t)
	must(t, os.Link(g.own().Aside, g.path))
	if taken := g.tidy(true); len(taken) != 1 || !g.own().IsAside {
		t.Errorf("got %+v and %+v, want a set-aside image whose name is taken", taken, g.own())
	}
	if taken := g.tidy(false); len(taken) > 0 {
		t.Errorf("got %+v without a protection, want nothing", taken)
	}
}

func TestImageThatItsOwnerHasTakenBackIsNotSetAsideAgain(t *testing.T) {
	g := asideFile(t)
	must(t, os.Rename(g.own().Aside, g.path))
	no := func() bool { return false }
	_, err := TidyOwn(t.Context(), g.h, g.uuid, no, no)
	must(t, errors.Join(err, g.setAside()))
	g.wantFiles("web.img")
}

func TestImageInPlaceBelowAnOverlayStaysSetAside(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*returnedGuest)
		file, err string
	}{
		"it has changed": {func(g *returnedGuest) {
			g.left().overlay() // It has no record of its base, so it fits any version.
			must(g.t, os.Truncate(g.own.Path, 1))
		}, "mover.img.hamgr-base", ""},
		"it is partly merged": {func(g *returnedGuest) {
			g.changeOwn(func(o *Own) { o.Mixed = true })
			g.define(g.own.Path, "raw")
			must(g.t, g.Create())
		}, "mover.img.hamgr-base", ""},
		"the overlay is unreadable": {func(g *returnedGuest) { makeUnreadable(g.t, g.note.Overlay) }, "mover.img", "is a directory"},
		"libvirt is down":           {func(g *returnedGuest) { g.host = withoutLibvirt(g.t, g.host) }, "mover.img", virt.ErrClosed.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			g := offOnItsOverlay(t)
			must(t, os.Rename(g.own.Aside, g.own.Path))
			c.change(g)
			_, err := g.left().tryTidy(g.host, true)
			wantError(t, err, c.err)
			if g.left().wantFiles(c.file); !g.left().own().IsAside {
				t.Errorf("got %+v, want it set aside", g.left().own())
			}
		})
	}
}

func TestWhenADeviceThatKeepsItsNameIsReleased(t *testing.T) {
	for name, c := range map[string]struct {
		flag   string // in /sys
		change func(leftGuest)
		want   bool
	}{
		"it is writable":           {"0", func(leftGuest) {}, true},
		"it is read-only":          {"1", func(leftGuest) {}, false},
		"it is another device":     {"1", func(g leftGuest) { must(g.T, os.Rename(writeImage(g.T, g.path+".new"), g.path)) }, true},
		"its flag is unreadable":   {"0", func(g leftGuest) { makeUnreadable(g.T, filepath.Dir(g.path)+"/ro") }, false},
		"an overlay lies on it":    {"0", func(g leftGuest) { g.overlay() }, false},
		"an overlay may lie on it": {"0", func(g leftGuest) { makeUnreadable(g.T, g.overlay()) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			sys := filepath.Dir(g.path)
			replaceForTest(t, &sysDirOf, func(string) (string, error) { return sys, nil })
			must(t, os.WriteFile(sys+"/ro", []byte(c.flag), 0o600))
			g.changeOwn(func(o *Own) { o.Block, o.Name, o.Aside, o.IsAside = true, "", o.Path, true })
			c.change(g)
			if g.tidy(false); g.own().IsAside == c.want {
				t.Errorf("got %+v, want it released: %t", g.own(), c.want)
			}
		})
	}
}

func TestWhatBecomesOfASecondName(t *testing.T) {
	const a, b = ".hamgr-base", ".hamgr-base-2" // The names in the table are suffixes of the image's.
	link := func(g *leftGuest) error { return os.Symlink("web.img", g.path+a) }
	down := func(g *leftGuest) error { g.h = withoutLibvirt(g.T, g.h); return nil }
	remove := func(g *leftGuest) error { return os.Remove(g.path) }
	replace := func(g *leftGuest) error { return os.Rename(writeImage(g.T, g.path+".new"), g.path) }
	rename := func(g *leftGuest) error { return os.Rename(g.path, g.path+a) }
	occupy := func(g *leftGuest) error { return os.WriteFile(g.path+a, nil, 0o600) }
	both := func(g *leftGuest) error { return errors.Join(link(g), down(g)) }
	closed := virt.ErrClosed.Error()
	for name, c := range map[string]struct {
		before      Own
		change      func(*leftGuest) error
		aside, link string
		linked      bool
		err         string
	}{
		"a link of level 14":            {before: Own{Aside: a}, change: link, link: a, linked: true},
		"a file without a link":         {before: Own{Aside: a}},
		"a volume after a reboot":       {before: Own{Aside: a, Block: true}, link: a, linked: true},
		"a volume that was not renamed": {before: Own{Aside: a, Block: true, Stamp: "s"}},
		"a volume with another link":    {before: Own{Aside: b, Link: a, Block: true}, link: a, linked: true},
		"another volume of that name":   {before: Own{Aside: a, Block: true}, change: occupy},
		"a file whose link is deleted":  {before: Own{Link: a}, link: a},
		"a deleted image":               {before: Own{Link: a}, change: remove},
		"a replaced image":              {before: Own{Link: a}, change: replace},
		"a volume under that name":      {before: Own{Aside: a, Link: b, Block: true}, change: rename, aside: a, link: b},
		"a link that cannot be made":    {before: Own{Link: ".d/link", Block: true}, link: ".d/link", err: "no such file"},
		"a name that cannot be read":    {before: Own{Aside: "/below"}, aside: "/below", err: "not a directory"},
		"an unknown definition":         {before: Own{Aside: a}, change: down, aside: a, err: closed},
		"a link without libvirt":        {before: Own{Aside: a}, change: both, link: a, linked: true, err: closed},
		"a retired image":               {before: Own{Link: a, Retired: true}, change: down, link: a},
		"a partly merged image":         {before: Own{Link: a, Mixed: true}, change: down, link: a},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			named := func(suffix string) string {
				if suffix == "" {
					return ""
				}
				return g.path + suffix
			}
			o := c.before
			o.Target, o.Path, o.Name, o.ID, o.Aside, o.Link = "vda", g.path, g.path, g.own().ID, named(o.Aside), named(o.Link)
			g.changeOwn(func(recorded *Own) { *recorded = o })
			if c.change != nil {
				must(t, c.change(&g))
			}

			_, err := g.tryTidy(g.h, true)
			wantError(t, err, c.err)
			o = recordedImages(t, g.h, g.uuid)[0]
			if target, _ := os.Readlink(o.Link); o.Aside != named(c.aside) || o.Link != named(c.link) || (target == "web.img") != c.linked {
				t.Errorf("got %+v and a link to %q, want %+v", o, target, c)
			}
		})
	}
}
