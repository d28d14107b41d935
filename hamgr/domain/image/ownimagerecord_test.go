package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// recordHost returns a host without libvirt, whose guest "u" has these own images.
func recordHost(t *testing.T, images ...Own) *virt.Host {
	h := &virt.Host{Images: virt.Images{Own: t.TempDir()}}
	if len(images) > 0 {
		must(t, ownFile(h, "u").Store(OwnRecord{Guest: "g1", Images: images}))
	}
	return h
}

func recordedImages(t *testing.T, h *virt.Host, uuid string) []Own {
	t.Helper()
	r, err := LoadOwn(h, uuid)
	must(t, err)
	return r.Images
}

func changeRecordedImage(t *testing.T, h *virt.Host, uuid string, change func(*Own)) {
	t.Helper()
	must(t, editOwn(t.Context(), h, uuid, func(e *ownEdit) error {
		change(&e.Images[0])
		return e.save()
	}))
}

// makeUnreadable replaces a file with a directory, which even root cannot read.
func makeUnreadable(t *testing.T, path string) {
	t.Helper()
	must(t, errors.Join(os.RemoveAll(path), os.MkdirAll(path+"/entry", 0o700)))
}

// withoutLibvirt returns a host with the same images, whose calls to libvirt fail.
func withoutLibvirt(t *testing.T, h *virt.Host) *virt.Host {
	closed, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	closed.Images = h.Images
	must(t, closed.Close())
	return closed
}

func TestNamesOfAnOwnImage(t *testing.T) {
	o := Own{Target: "vda", Path: "/link", Source: "pool/web", Name: "/web", Aside: "/web.hamgr-base"}
	for path, want := range map[string]bool{o.Path: true, o.Source: true, o.Name: true, o.Aside: true, "/other": false} {
		replaced := o.Replaced(map[string]core.Origin{"vda": {Path: path}})
		if o.Is(path) != want || replaced == want {
			t.Errorf("%s: got %t, and replaced = %t, want %t and the opposite", path, o.Is(path), replaced, want)
		}
	}
	if (Own{Path: "/web"}).Is("") || o.Replaced(map[string]core.Origin{"vdb": {Path: "/other"}}) {
		t.Error("an empty name matches, or an unknown origin replaces the image")
	}
	if got := o.Location(); got != o.Path {
		t.Errorf("got %s for an image that has its name back, want %s", got, o.Path)
	}
}

func TestPresentImagePrecedesRetiredOnes(t *testing.T) {
	present, retired := Own{Target: "vda", Path: "/a", Size: 1}, Own{Target: "vda", Path: "/a", Retired: true}
	other := Own{Target: "vdb", Path: "/b", Retired: true}
	for _, images := range [][]Own{{present, retired, other}, {other, retired, present}} {
		h := recordHost(t, images...)
		for path, want := range map[string]Own{"/a": present, "/b": other, "/c": {}} {
			if got, found, err := OwnAt(h, "u", path); !reflect.DeepEqual(got, want) || found != (want.Path != "") || err != nil {
				t.Errorf("%s: got %+v, %t and %v, want %+v", path, got, found, err, want)
			}
		}
		if got, err := OwnImages(h, "u"); !reflect.DeepEqual(got, map[string]Own{"vda": present}) || err != nil {
			t.Errorf("got %+v and %v, want only the present image", got, err)
		}
		for _, target := range []string{"vdb", "vdc"} {
			wantError(t, EndMerge(t.Context(), h, "u", target), "no record of the own image of disk "+target)
		}
	}
}

func TestGuestsWithOwnImages(t *testing.T) {
	h := recordHost(t)
	if uuids, err := GuestsWithOwn(h); uuids != nil || err != nil {
		t.Errorf("got %q and %v on a new host, want nothing", uuids, err)
	}
	newFile(t, ownDir(h))
	_, err := GuestsWithOwn(h)
	wantError(t, err, "not a directory")

	h = recordHost(t, Own{Path: "/a"})
	newFile(t, ownDir(h)+"/.v.new123")
	if uuids, err := GuestsWithOwn(h); !slices.Equal(uuids, []string{"u"}) || err != nil {
		t.Errorf("got %q and %v, want only the complete record", uuids, err)
	}
}

func TestUnreadableRecordOfOwnImagesIsNotEmpty(t *testing.T) {
	g := leftFile(t)
	ctx, file := t.Context(), string(ownFile(g.h, g.uuid))
	must(t, os.WriteFile(file, []byte("damaged"), 0o600))
	must(t, g.setAside())

	makeUnreadable(t, file)
	_, inUseErr := InUse(ctx, g.h, []string{g.path}, g.uuid)
	_, definedErr := Defined(ctx, g.h, "mover", g.uuid)
	_, tidyErr := TidyOwn(ctx, g.h, g.uuid, func() bool { return true }, func() bool { return false })
	for _, err := range []error{
		g.setAside(), g.reclaim(), g.giveBack(), inUseErr, definedErr, tidyErr,
		AdoptOwn(ctx, g.h, core.Protection{Order: core.Order{Domain: "mover", UUID: g.uuid}}, true),
		RetireOwn(ctx, g.h, g.uuid, apiv1.MovedDisk{}, nil),
	} {
		wantError(t, err, "read the record of the guest's own images")
	}
	g.wantFiles("web.img")
}

func TestOneEditOfOwnImagesAtATime(t *testing.T) {
	h := recordHost(t)
	ctx, cancel := context.WithCancel(t.Context())
	err := editOwn(ctx, h, "u", func(*ownEdit) error {
		cancel()
		return editOwn(ctx, h, "u", func(*ownEdit) error { return errStepFailed })
	})
	wantError(t, err, "canceled")
}

// A full disk_dir must not fail the reconciler, which saves the record every few seconds.
func TestUnchangedRecordOfOwnImagesIsNotWritten(t *testing.T) {
	h := recordHost(t, Own{Path: "/a"})
	before, err := os.Stat(string(ownFile(h, "u")))
	must(t, errors.Join(err, editOwn(t.Context(), h, "u", (*ownEdit).save)))
	if after, err := os.Stat(string(ownFile(h, "u"))); err != nil || !os.SameFile(before, after) {
		t.Errorf("got another file and %v, want the same one", err)
	}
}

// recordSession records a session of the guest "u", which has these <disk> elements.
func recordSession(t *testing.T, h *virt.Host, xml string, disks ...Disk) error {
	i := virt.Info{Name: "g1", UUID: "u", Domain: domainFromXML(t, "<devices>"+xml+"</devices>")}
	return RecordOwn(t.Context(), h, i, disks, 7)
}

func TestWhichDisksHaveOwnImages(t *testing.T) {
	h, path := recordHost(t), writeImage(t, realTempDir(t)+"/web.img")
	onCopy := writeImage(t, h.Images.Own+"/g1.u/3/vdd.raw")
	err := recordSession(t, h,
		fileDisk("vda", path+".missing")+fileDisk("vdb", path)+fileDisk("vdd", onCopy)+fileDisk("vde", path)+
			`<disk type='file'><source file='`+path+`'/><target dev='vdc'/><shareable/></disk>`,
		Disk{Target: "vda", Image: Image{Path: path + ".missing"}}, Disk{Target: "vdc", Image: Image{Path: path}},
		Disk{Target: "vdb", Image: Image{Path: path, Format: "raw"}, Size: 4}, Disk{Target: "vdd", Image: Image{Path: onCopy}})
	wantError(t, err, "identify the image of disk vda")

	id, err := storageid.Identify(t.Context(), path)
	must(t, err)
	want := OwnRecord{Guest: "g1", Images: []Own{
		{Target: "vdb", Path: path, Source: path, Name: path, Format: "raw", Size: 4, ID: id, Timeline: 7},
	}}
	if got, err := LoadOwn(h, "u"); !reflect.DeepEqual(got, want) || err != nil {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

func TestOwnImagesThatCannotBeABase(t *testing.T) {
	path := writeImage(t, realTempDir(t)+"/web.img")
	source := func(children string) string {
		return `<disk type='file'><source file='` + path + `'>` + children + `</source><target dev='vda'/></disk>`
	}
	const onlyDefined = "only the guest's definition says how to read it"
	for name, c := range map[string]struct{ xml, path, unfit string }{
		"a plain file": {source(""), path, ""},
		"encrypted":    {source(`<encryption format='luks'/>`), path, onlyDefined},
		"a slice":      {source(`<slices><slice type='storage' offset='512' size='512'/></slices>`), path, onlyDefined},
		"Ceph":         {rbdDiskXML("vda", "a"), "rbd://m1/vms/a", "QEMU reaches it over the network"},
	} {
		h := recordHost(t)
		must(t, recordSession(t, h, c.xml, Disk{Target: "vda", Image: Image{Path: c.path, Format: "raw"}}))
		if got := recordedImages(t, h, "u"); len(got) != 1 || got[0].Unfit != c.unfit || got[0].ID.Name != c.path {
			t.Errorf("%s: got %+v, want one image with the reason %q", name, got, c.unfit)
		}
	}
}

func TestImagesBehindALinkThatAreABase(t *testing.T) {
	dir := realTempDir(t)
	writeQcow2(t, writeImage(t, dir+"/real/relative"), "template")
	writeQcow2(t, dir+"/real/absolute", dir+"/template")
	for name, c := range map[string]struct{ link, target, format string }{
		"an absolute template":    {"/a", "/real/absolute", "qcow2"},
		"the same directory":      {"/real/b", "/real/relative", "qcow2"},
		"a header in a raw image": {"/c", "/real/relative", "raw"},
	} {
		must(t, os.Symlink(dir+c.target, dir+c.link))
		o := Own{Path: dir + c.link, Format: c.format, Shared: true}
		if err := o.identify(t.Context()); o.Unfit != "" || o.Name != dir+c.target || o.NamedIn != "" || err != nil {
			t.Errorf("%s: got %+v and %v, want a base that is renamed behind the link", name, o, err)
		}
	}
}

func TestWhatASessionDoesWithAnEarlierImage(t *testing.T) {
	const kept, retired, forgotten = "kept", "retired", "forgotten"
	inPlace := Own{Target: "vda", Path: "/web"}
	aside := Own{Target: "vda", Path: "/web", Aside: "/web.hamgr-base", IsAside: true}
	wasRetired := aside
	wasRetired.Retired = true

	diskDir := t.TempDir()
	copyOf := func(target string, backing *Image) Disk {
		return Disk{Target: target, Image: Image{Path: diskDir + "/g1.u/3/" + target + ".raw"}, Backing: backing}
	}
	overlayOver := func(target, base string) Disk {
		path := writeImage(t, filepath.Join(diskDir, "g1.u", filepath.Base(base), "3", storage.OwnOverlayName(target)))
		writeQcow2(t, path, base)
		return Disk{Target: target, Image: Image{Path: path}}
	}
	snapshot := Disk{Target: "vda", Image: Image{Path: t.TempDir() + "/snapshot"}}
	writeQcow2(t, snapshot.Image.Path, aside.Aside)

	for name, c := range map[string]struct {
		before Own
		now    Disk
		want   string
	}{
		"in place, and the disk is on a copy":     {inPlace, copyOf("vda", nil), kept},
		"in place below an overlay":               {inPlace, copyOf("vda", &Image{}), forgotten},
		"in place, and the disk is detached":      {inPlace, copyOf("vdb", nil), forgotten},
		"aside, and the disk is on a copy":        {aside, copyOf("vda", nil), kept},
		"aside below an overlay":                  {aside, copyOf("vda", &Image{}), kept},
		"aside, and the disk is detached":         {aside, copyOf("vdb", nil), retired},
		"aside, and the disk has another image":   {aside, snapshot, retired},
		"aside, and the overlay has another base": {aside, overlayOver("vda", "/other"), retired},
		"retired, and the disk is on a copy":      {wasRetired, copyOf("vda", nil), retired},
		"retired below the disk's overlay":        {wasRetired, overlayOver("vda", aside.Aside), kept},
		"retired below another disk's overlay":    {wasRetired, overlayOver("vdb", aside.Aside), retired},
	} {
		h := &virt.Host{Images: virt.Images{Own: diskDir}}
		must(t, ownFile(h, "u").Store(OwnRecord{Images: []Own{c.before}}))
		must(t, recordSession(t, h, "", c.now))
		got := forgotten
		for _, o := range recordedImages(t, h, "u") {
			got = map[bool]string{false: kept, true: retired}[o.Retired]
		}
		if got != c.want {
			t.Errorf("%s: got an image that is %s, want it %s", name, got, c.want)
		}
	}
}

func TestImageIsRecordedOnceAfterItsReturn(t *testing.T) {
	g := leftFile(t)
	must(t, g.setAside())
	link := g.giveBackWithALink()
	g.replicate(Disk{Target: "vda", Image: Image{Path: g.path}})
	if got := recordedImages(t, g.h, g.uuid); len(got) != 1 || got[0].Aside != link {
		t.Errorf("got %+v, want one image with the name of its link", got)
	}
}

func TestImageOfAnEarlierSessionIsRecognized(t *testing.T) {
	file := func(inode uint64) storageid.ID { return storageid.ID{File: storageid.Node{Inode: inode}} }
	for name, c := range map[string]struct {
		now, earlier Own
		want         bool
	}{
		"a renamed file":           {Own{Path: "/a", ID: file(1)}, Own{Path: "/b", ID: file(1)}, true},
		"a replaced file":          {Own{Path: "/a", ID: file(1)}, Own{Path: "/a", ID: file(2)}, false},
		"a replaced volume":        {Own{Path: "/a", ID: storageid.ID{Label: "1"}}, Own{Path: "/a", ID: storageid.ID{Label: "2"}}, false},
		"only a name":              {Own{Path: "/a"}, Own{Path: "/a", ID: file(1)}, true},
		"only a name that differs": {Own{Path: "/a"}, Own{Path: "/b"}, false},
	} {
		if got := c.now.isSameAs(c.earlier); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestImageKeepsTheNamesOfAnEarlierSession(t *testing.T) {
	earlier := Own{Path: "/link", Source: "pool/link", Name: "/web", Aside: "/web.hamgr-base"}
	named := func(path, name string) Own { return Own{Path: path, Source: path, Name: name} }
	for name, c := range map[string]struct{ now, want Own }{
		"the set-aside name":        {named(earlier.Aside, earlier.Aside), earlier},
		"the name behind the link":  {named("/web", "/web"), earlier},
		"another link":              {named("/new", "/web"), Own{Path: "/new", Source: "/new", Name: "/web", Aside: earlier.Aside}},
		"a name that the user gave": {named("/new", "/new"), named("/new", "/new")},
	} {
		if c.now.keepNamesOf(earlier); !reflect.DeepEqual(c.now, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, c.now, c.want)
		}
	}
}

func TestImageIsMovedOnOnlyByAMoveFromIt(t *testing.T) {
	for from, want := range map[string]bool{"/web": true, "/other": false, "": false} {
		if got := (Own{Target: "vda", Path: "/web"}).MovedOn(map[string]core.Origin{"vda": {Path: "/new", MovedFrom: from}}); got != want {
			t.Errorf("after a move from %q: got %t, want %t", from, got, want)
		}
	}
}
