package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/inject"
)

// leftOnShare is leftFile for an image on a share.
func leftOnShare(t *testing.T) leftGuest {
	g := leftFile(t)
	g.h.Images.Shared = []string{filepath.Dir(g.path)}
	g.changeOwn(func(o *Own) { o.Shared = true })
	return g
}

// renamedByOtherHost is leftOnShare for an image that another host has set aside.
func renamedByOtherHost(t *testing.T) leftGuest {
	g := leftOnShare(t)
	must(t, os.Rename(g.path, g.path+".hamgr-base"))
	return g
}

func TestWhichImagesOtherHostsCanRename(t *testing.T) {
	for name, change := range map[string]func(*Own){
		"":                  func(*Own) {},
		"a local one":       func(o *Own) { o.Shared = false },
		"a retired one":     func(o *Own) { o.Retired = true },
		"it keeps its name": func(o *Own) { o.Name = "" },
		"a device":          func(o *Own) { o.ID.File.Inode = 0 },
	} {
		o := Own{Target: "vda", Path: "/link", Name: "/share/web", Shared: true}
		o.ID.File = storageid.Node{Inode: 7, Born: 8, Handle: "9"}
		change(&o)
		want := core.SharedImage{Target: "vda", Path: "/share/web", Inode: 7, Born: 8, Handle: "9"}
		if got, ok := o.SharedImage(); ok != (name == "") || ok && got != want {
			t.Errorf("%q: got %+v and %t, want only a shared file, as %+v", name, got, ok, want)
		}
	}
}

func TestImageOfAnotherHostIsFoundOnlyUnderItsName(t *testing.T) {
	for name, change := range map[string]func(leftGuest){
		"in place":    func(leftGuest) {},
		"not a share": func(g leftGuest) { g.h.Images.Shared = nil },
		"deleted":     func(g leftGuest) { must(g.T, os.Remove(g.path)) },
		"replaced":    func(g leftGuest) { must(g.T, os.Rename(writeImage(g.T, g.path+".new"), g.path)) },
		"behind a link": func(g leftGuest) {
			must(g.T, errors.Join(os.Rename(g.path, g.path+".real"), os.Symlink(g.path+".real", g.path)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftOnShare(t)
			shared, _ := g.own().SharedImage()
			change(g)
			if o, found := OfOtherHost(t.Context(), g.h, shared); found != (name == "in place") {
				t.Errorf("got %+v and found = %t, want the opposite", o, found)
			}
		})
	}
}

func TestRenameForAnotherHost(t *testing.T) {
	take := func(names int) func(Own) {
		return func(o Own) {
			for n := range names {
				newFile(t, o.asideName(n+1))
			}
		}
	}
	for name, c := range map[string]struct {
		prepare         func(Own)
		holds           bool
		suffix, failure string
	}{
		"the first name":        {prepare: take(0), holds: true, suffix: ".hamgr-base"},
		"the last name":         {prepare: take(maxAsideNames - 1), holds: true, suffix: ".hamgr-base-8"},
		"all names are taken":   {prepare: take(maxAsideNames), holds: true, failure: "are taken"},
		"the state has changed": {prepare: take(0)},
		"it has been replaced":  {prepare: func(o Own) { must(t, os.Rename(writeImage(t, o.Name+".new"), o.Name)) }, holds: true},
	} {
		o := Own{Name: writeImage(t, realTempDir(t)+"/web.img")}
		var err error
		o.ID, err = storageid.Identify(t.Context(), o.Name)
		must(t, err)
		c.prepare(o)
		aside, err := o.RenameForOtherHost(t.Context(), func() bool { return c.holds })
		if wantError(t, err, c.failure); (aside == o.Name+c.suffix) != (c.suffix != "") {
			t.Errorf("%s: got the new name %q, want the suffix %q", name, aside, c.suffix)
		}
		leftGuest{T: t}.wantData(o.Name+c.suffix, "data")
	}
}

func TestRenameByAnotherHostIsFollowed(t *testing.T) {
	const suffix = ".hamgr-base"
	edit := func(change func(*Own)) func(*leftGuest) { return func(g *leftGuest) { g.changeOwn(change) } }
	used := func(g *leftGuest) { defineNeighbour(g.T, g.h, fileDisk("vda", g.path)) }
	unmounted := edit(func(o *Own) { o.ID.Mount += "/not-mounted" })
	for name, c := range map[string]struct {
		prepare       func(*leftGuest)
		unneeded      bool   // unless it is in use
		at, recorded  string // the suffixes of the image's name, and of Own.Aside
		failure       string
		imageIsAbsent bool
	}{
		"it is needed":       {prepare: func(*leftGuest) {}},
		"it is not needed":   {prepare: func(*leftGuest) {}, unneeded: true, at: suffix, recorded: suffix},
		"a guest uses it":    {prepare: used, unneeded: true},
		"it is half merged":  {prepare: edit(func(o *Own) { o.Mixed = true }), at: suffix, recorded: suffix},
		"it is local":        {prepare: edit(func(o *Own) { o.Shared = false }), at: suffix},
		"it is on loan":      {prepare: edit(func(o *Own) { o.IsAside = true }), at: suffix},
		"its name is taken":  {prepare: func(g *leftGuest) { newFile(g.T, g.path) }, at: suffix, recorded: suffix},
		"it has both names":  {prepare: func(g *leftGuest) { must(g.T, os.Link(g.path+suffix, g.path)) }},
		"libvirt is missing": {prepare: func(g *leftGuest) { g.h = withoutLibvirt(g.T, g.h) }, at: suffix, recorded: suffix, failure: "closed"},
		"one user is known": {prepare: func(g *leftGuest) {
			used(g)
			makeUnreadable(g.T, string(ownFile(g.h, "other")))
		}, unneeded: true},
		"it has the third name": {prepare: func(g *leftGuest) {
			must(g.T, errors.Join(os.Rename(g.path+suffix, g.path+suffix+"-3"), os.Symlink(g.path+suffix+"-3", g.path+suffix)))
			newFile(g.T, g.path+suffix+"-2")
		}, unneeded: true, at: suffix + "-3", recorded: suffix + "-3"},
		"the share is not mounted": {prepare: func(g *leftGuest) {
			unmounted(g)
			must(g.T, os.Remove(g.path+suffix))
		}, imageIsAbsent: true},
		"the mount point has a namesake": {prepare: func(g *leftGuest) {
			unmounted(g)
			must(g.T, os.Rename(writeImage(g.T, g.path+".new"), g.path+suffix))
		}, at: suffix, failure: "not mounted"},
	} {
		t.Run(name, func(t *testing.T) {
			g := renamedByOtherHost(t)
			c.prepare(&g)
			wantError(t, FollowRenames(t.Context(), g.h, g.uuid, func(inUse bool) bool { return inUse || !c.unneeded }), c.failure)
			if got := strings.TrimPrefix(g.own().Aside, g.path); got != c.recorded {
				t.Errorf("got a set-aside name with the suffix %q, want %q", got, c.recorded)
			}
			if !c.imageIsAbsent {
				g.wantData(g.path+c.at, "data")
			}
		})
	}
}

func TestFailureWhileHostsRenameAnImageIsReported(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_RENAMEAT, "rename", 1)
		failEachCall(t, calls, []string{"flush", "rename"}, followedRename, nil)
	})
}

func followedRename(t *testing.T) (work func() error, want func()) {
	g := renamedByOtherHost(t)
	work = func() error { return FollowRenames(t.Context(), g.h, g.uuid, func(bool) bool { return true }) }
	return work, func() { g.wantFiles("web.img") }
}

func TestFailedLookAtASharedImageIsNoAnswer(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		delete(storageCalls, unix.SYS_FSYNC) // The interceptor itself reads a link for it.
		interceptAlso(unix.SYS_READLINKAT, "readlink", 1)
		interceptAlso(unix.SYS_STATFS, "statfs", 0)
		failEachCall(t, calls, []string{"readlink"}, followedRename, nil)

		g := leftOnShare(t)
		calls.failing(t, inject.Call{Name: "readlink", Path: g.path + ".hamgr-base"}, func() {
			_, err := g.own().RenameForOtherHost(t.Context(), func() bool { return true })
			wantError(t, err, "input/output error")
		})
		g.wantFiles("web.img")

		g.h.Images.Shared = nil
		defineNeighbour(t, g.h, fileDisk("vda", g.path))
		calls.failing(t, inject.Call{Name: "statfs", Path: g.path}, func() {
			if used, err := SharedInUse(t.Context(), g.h, []string{g.path}, 1, g.uuid); !used {
				t.Errorf("got unused and %v for a file that may be on a share, want it in use", err)
			}
		})
	})
}

func TestWhichNamesOfASharedImageAreLookedUp(t *testing.T) {
	h, dir := withoutLibvirt(t, moveHost(t)), realTempDir(t)
	h.Images.Shared = []string{dir + "/share"}
	same, err := storageid.Identify(t.Context(), writeImage(t, dir+"/same"))
	must(t, err)
	for path, want := range map[string]bool{
		"": false, writeImage(t, dir+"/local"): false,
		same.Name: true, writeImage(t, dir+"/share/other"): true, dir + "/missing": true, "rbd:pool/web": true,
	} {
		if _, err := SharedInUse(t.Context(), h, []string{path}, same.File.Inode, "u"); (err != nil) != want {
			t.Errorf("%q: got %v, want libvirt to be asked: %t", path, err, want)
		}
	}
}

func TestOnlyUnchangedFilesContinueOnANewTimeline(t *testing.T) {
	for name, c := range map[string]struct {
		image     Own
		continues bool
	}{
		"unchanged":                {Own{Path: "/same"}, true},
		"unchanged, and set aside": {Own{Path: "/changed", Aside: "/same"}, true},
		"changed":                  {Own{Path: "/changed"}, false},
		"changed, and set aside":   {Own{Path: "/changed", Aside: "/changed"}, false},
		"retired":                  {Own{Path: "/same", Retired: true}, false},
		"half merged":              {Own{Path: "/same", Mixed: true}, false},
		"a device":                 {Own{Path: "/same", Block: true}, false},
		"on the network":           {Own{Path: "rbd:pool/same"}, false},
	} {
		h := recordHost(t, c.image)
		must(t, ContinueOwn(t.Context(), h, "u", 4, func(_, path string) bool { return path != "/changed" }))
		if got := recordedImages(t, h, "u")[0].Timeline; (got == 4) != c.continues {
			t.Errorf("%s: got timeline %d, want the new one: %t", name, got, c.continues)
		}
	}
}

func TestImageIsExaminedOnlyForANewTimeline(t *testing.T) {
	h := recordHost(t, Own{Path: t.TempDir(), Timeline: 4})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stalls := func(string, string) bool {
		cancel()
		<-t.Context().Done()
		return true
	}
	must(t, ContinueOwn(ctx, h, "u", 4, stalls))
	wantError(t, ContinueOwn(ctx, h, "u", 5, stalls), "context canceled")
}

func TestWhichPathsLeadToAnOwnImage(t *testing.T) {
	dir := realTempDir(t)
	t.Chdir(dir) // The name of a volume in a pool is no path, even if it looks like one.
	must(t, errors.Join(os.Mkdir("images", 0o700), os.Symlink(dir+"/images", "pool"), os.Symlink("pool/web", "disk")))
	for _, c := range []struct {
		image, path string
		want        bool
	}{
		{dir + "/images/web", dir + "/pool/web", true},
		{dir + "/images/web", dir + "/disk", true},
		{dir + "/pool/web", dir + "/images/web", true},
		{dir + "/missing/web", dir + "/missing/web", true},
		{dir + "/missing/web", dir + "/absent/web", false},
		{dir + "/images/web", dir + "/pool/db", false},
		{dir + "/images/web", "pool/web", false},
		{"pool/web", dir + "/images/web", false},
	} {
		if got := (Own{Path: c.image}).leadsTo(c.path); got != c.want {
			t.Errorf("%s to %s: got %t, want %t", c.path, c.image, got, c.want)
		}
	}
}
