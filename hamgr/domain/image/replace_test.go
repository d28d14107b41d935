package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// rollbackGuest is a leftGuest with a restored image beside its own.
type rollbackGuest struct {
	leftGuest
	restored string
	defined  string // the image in its definition
}

func newRollbackGuest(t *testing.T) *rollbackGuest {
	g := &rollbackGuest{leftGuest: leftFile(t)}
	g.restored, g.defined = filepath.Dir(g.path)+"/new.raw", g.path
	must(t, os.WriteFile(g.restored, []byte("restored"), 0o600))
	return g
}

// leaveImage sets the own image aside, and lets the guest run from a copy.
func (g *rollbackGuest) leaveImage() {
	must(g.T, g.setAside())
	g.defined = g.h.Images.Own + "/mover." + g.uuid + "/7/vda.raw"
}

func (g *rollbackGuest) useLink() {
	g.defined = g.path + ".link"
	must(g.T, os.Symlink(g.path, g.defined))
}

// breakFile replaces a file with a link to itself, which cannot be examined.
func (g *rollbackGuest) breakFile(path string) {
	must(g.T, errors.Join(os.Remove(path), os.Symlink(path, path)))
}

func (g *rollbackGuest) places(disks string, here bool) (map[string]Place, error) {
	return Places(g.Context(), g.h, g.uuid, "<domain><devices>"+disks+"</devices></domain>", here)
}

// plan finds the place, calls meanwhile, and plans the replacement.
func (g *rollbackGuest) plan(meanwhile func()) (*Replacement, error) {
	places, err := g.places(fileDisk("vda", g.defined), true)
	must(g.T, err)
	meanwhile()
	return places["vda"].Replacement(g.Context(), g.h, g.uuid, g.defined, g.restored)
}

func (g *rollbackGuest) replacement() *Replacement {
	r, err := g.plan(func() {})
	must(g.T, err)
	return r
}

// startPool makes the image the volume web.img of the pool vms.
func (g *rollbackGuest) startPool() {
	startPool(g.T, g.h, "<pool type='dir'><name>vms</name><target><path>"+filepath.Dir(g.path)+"</path></target></pool>")
}

func (g *rollbackGuest) wantUnchanged() {
	g.Helper()
	g.wantFiles("new.raw", "web.img")
	g.wantData(g.path, "data")
	g.wantData(g.restored, "restored")
}

const volumeToReplace = "<disk type='volume'><source pool='vms' volume='web.img'/><target dev='vda'/></disk>"

func TestPlaceOfARestoredImage(t *testing.T) {
	type guest = *rollbackGuest
	inside := func(element string) string {
		return "<disk type='file'><source file='DEFINED'/><target dev='vda'/>" + element + "</disk>"
	}
	for name, c := range map[string]struct {
		prepare   func(guest)
		disk      string
		elsewhere bool
		want      string // the path, the name, the format and Left; empty for no place
	}{
		"its image":          {want: "web.img web.img raw false"},
		"a qcow2 image":      {disk: inside("<driver type='qcow2'/>"), want: "web.img web.img qcow2 false"},
		"a link":             {prepare: guest.useLink, want: "web.img.link web.img raw false"},
		"a volume":           {prepare: guest.startPool, disk: volumeToReplace, want: "web.img web.img raw false"},
		"an unrecorded file": {prepare: func(g guest) { g.defined = g.restored }, want: "new.raw new.raw raw false"},
		"a copy":             {prepare: guest.leaveImage, want: "web.img web.img raw true"},
		"on another host":    {disk: fileDisk("vda", "/srv/other"), elsewhere: true, want: "web.img web.img raw true"},
		"recorded without a format driver": {
			prepare:   func(g guest) { g.changeOwn(func(o *Own) { o.Format = "file" }) },
			elsewhere: true, want: "web.img web.img raw true",
		},
		"recorded as qcow2": {
			prepare:   func(g guest) { g.changeOwn(func(o *Own) { o.Format = "qcow2" }) },
			elsewhere: true, want: "web.img web.img qcow2 true",
		},
		"another file in the place of a set-aside image": {prepare: func(g guest) {
			g.leaveImage()
			must(g.T, errors.Join(os.Rename(g.restored, g.path), os.Remove(g.own().Aside)))
			g.changeOwn(func(o *Own) { o.ID.Mount = "/not/mounted" })
		}, want: "web.img web.img raw true"},
		"a set-aside image on copied storage": {prepare: func(g guest) {
			g.leaveImage()
			g.changeOwn(func(o *Own) { o.ID.Mount = "/not/mounted" })
		}, want: "web.img web.img raw true"},
		"a deleted image": {prepare: func(g guest) { must(g.T, os.Remove(g.path)) }, want: "web.img web.img raw false"},

		"another format":    {disk: inside("<driver type='vmdk'/>")},
		"a read-only disk":  {disk: inside("<readonly/>")},
		"an encrypted disk": {disk: inside("<encryption format='luks'/>")},
		"a shareable disk":  {disk: inside("<shareable/>")},
		"a device":          {disk: fileDisk("vda", os.DevNull)},
		"a missing file":    {disk: fileDisk("vda", "/srv/missing")},
		"a broken medium":   {prepare: func(g guest) { g.breakFile(g.path) }, disk: inside("<readonly/>")},
		"a directory":       {prepare: func(g guest) { makeUnreadable(g.T, g.path) }, elsewhere: true},
		"an image that cannot be renamed": {prepare: func(g guest) {
			g.leaveImage()
			g.changeOwn(func(o *Own) { o.Name = "" })
		}},
		"recorded without a name": {prepare: func(g guest) { g.changeOwn(func(o *Own) { o.Name = "" }) }, elsewhere: true},
		"a deleted device": {prepare: func(g guest) {
			must(g.T, os.Remove(g.path))
			g.changeOwn(func(o *Own) { o.Block = true })
		}},
		"storage that is not mounted": {prepare: func(g guest) {
			g.leaveImage()
			must(g.T, os.Remove(g.own().Aside))
			g.changeOwn(func(o *Own) { o.ID.Mount = "/not/mounted" })
		}},
		"another file has its former set-aside name": {prepare: func(g guest) {
			must(g.T, os.Remove(g.path))
			g.changeOwn(func(o *Own) { o.ID.Mount, o.Aside = "/not/mounted", g.restored })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRollbackGuest(t)
			if c.prepare != nil {
				c.prepare(g)
			}
			if c.disk == "" {
				c.disk = inside("")
			}
			places, err := g.places(strings.ReplaceAll(c.disk, "DEFINED", g.defined), !c.elsewhere)
			got := ""
			if p, found := places["vda"]; found {
				got = fmt.Sprint(p.Path, " ", p.Name, " ", p.Format, " ", p.Left)
			}
			if got = strings.ReplaceAll(got, filepath.Dir(g.path)+"/", ""); got != c.want || err != nil {
				t.Errorf("got %q and %v, want %q", got, err, c.want)
			}
		})
	}
}

func TestPlacesNeedTheRecordAndTheDefinition(t *testing.T) {
	g := newRollbackGuest(t)
	_, err := g.places("<", true)
	wantError(t, err, "parse domain XML")

	g.h = withoutLibvirt(t, g.h)
	_, err = g.places(volumeToReplace, true)
	wantError(t, err, "connect to libvirt")
	_, err = g.places(volumeToReplace, false) // The pool is that of another host.
	must(t, err)

	makeUnreadable(t, string(ownFile(g.h, g.uuid)))
	_, err = g.places(volumeToReplace, false)
	wantError(t, err, "read the record")
}

func TestImageThatCannotBeExaminedIsNotGone(t *testing.T) {
	find := func(g *rollbackGuest, here bool) error {
		_, err := g.places(fileDisk("vda", g.defined), here)
		return err
	}
	for name, work := range map[string]func(*rollbackGuest) error{
		"find a recorded image": func(g *rollbackGuest) error {
			g.breakFile(g.path)
			return find(g, false)
		},
		"find an unrecorded image": func(g *rollbackGuest) error {
			g.defined = g.restored
			g.breakFile(g.defined)
			return find(g, true)
		},
		"find a set-aside image": func(g *rollbackGuest) error {
			g.leaveImage()
			g.breakFile(g.own().Aside)
			return find(g, true)
		},
		"find the name of a set-aside image": func(g *rollbackGuest) error {
			g.leaveImage()
			g.breakFile(writeImage(g.T, g.path))
			return find(g, true)
		},
		"replace an image": func(g *rollbackGuest) error {
			_, err := g.plan(func() { g.breakFile(g.path) })
			return err
		},
		"replace a set-aside image": func(g *rollbackGuest) error {
			g.leaveImage()
			_, err := g.plan(func() { g.breakFile(g.own().Aside) })
			return err
		},
		"take over its owner and mode": func(g *rollbackGuest) error {
			r := g.replacement()
			g.breakFile(g.path)
			return r.Retire(g.Context())
		},
	} {
		t.Run(name, func(t *testing.T) { wantError(t, work(newRollbackGuest(t)), "too many levels") })
	}
}

func TestWhatARollbackRenames(t *testing.T) {
	type guest = *rollbackGuest
	const dated, aside = "web-before-*Z.img", "web.img.hamgr-base"
	for name, c := range map[string]struct {
		before, meanwhile func(guest)
		old, kept, err    string
	}{
		"its image":            {old: "web.img", kept: dated},
		"a link":               {before: guest.useLink, old: "web.img", kept: dated},
		"the target of a link": {before: guest.useLink, meanwhile: func(g guest) { g.defined = g.path }, old: "web.img", kept: dated},
		"a deleted image":      {meanwhile: func(g guest) { must(g.T, os.Remove(g.path)) }},
		"a set-aside image":    {before: guest.leaveImage, old: aside, kept: dated},
		"a deleted set-aside image": {
			before: guest.leaveImage, meanwhile: func(g guest) { must(g.T, os.Remove(g.own().Aside)) },
		},
		"another file with its former set-aside name": {before: func(g guest) {
			must(g.T, os.Remove(g.path))
			g.changeOwn(func(o *Own) { o.Aside = g.restored })
		}},
		"the base of an overlay": {before: guest.leaveImage, meanwhile: func(g guest) { g.overlay() }, kept: aside},
		"what may be a base":     {before: guest.leaveImage, meanwhile: func(g guest) { g.breakFile(g.overlay()) }, kept: aside},
		"a set-aside image of another guest": {before: guest.leaveImage, meanwhile: func(g guest) {
			defineNeighbour(g.T, g.h, fileDisk("vda", g.own().Aside))
		}, kept: aside},
		"beside another guest": {
			meanwhile: func(g guest) { defineNeighbour(g.T, g.h, fileDisk("vda", g.restored)) }, old: "web.img", kept: dated,
		},
		"the disk of its stand-in": {meanwhile: func(g guest) {
			name := virt.StandInName(g.uuid)
			must(g.T, g.h.Define(g.Context(), "<domain type='test'><name>"+name+"</name><memory>1024</memory>"+
				"<os><type>hvm</type></os><devices>"+fileDisk("vda", g.path)+"</devices></domain>"))
			g.Cleanup(func() { must(g.T, g.h.WithDomain(context.Background(), name, "undefine", (*libvirt.Domain).Undefine)) })
		}, old: "web.img", kept: dated},

		"the guest runs on an overlay": {before: guest.leaveImage, meanwhile: func(g guest) { g.defined = g.overlay() }, err: "overlay"},
		"the guest has another image":  {meanwhile: func(g guest) { g.defined = g.restored }, err: "given another one"},
		"the image of another guest": {
			meanwhile: func(g guest) { defineNeighbour(g.T, g.h, fileDisk("vda", g.path)) }, err: "another guest uses",
		},
		"the other guests are unknown": {meanwhile: func(g guest) { g.h = withoutLibvirt(g.T, g.h) }, err: "connect"},
		"their images are unknown": {
			meanwhile: func(g guest) { makeUnreadable(g.T, string(ownFile(g.h, "other"))) }, err: "read the record",
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRollbackGuest(t)
			if c.before != nil {
				c.before(g)
			}
			r, err := g.plan(func() {
				if c.meanwhile != nil {
					c.meanwhile(g)
				}
			})
			if wantError(t, err, c.err); err != nil {
				return
			}
			dir := filepath.Dir(g.path) + "/"
			if kept, _ := filepath.Match(c.kept, strings.TrimPrefix(r.Kept, dir)); !kept || strings.TrimPrefix(r.Old, dir) != c.old {
				t.Fatalf("got the names %q and %q, want %q and %q", r.Old, r.Kept, c.old, c.kept)
			}

			must(t, errors.Join(r.Retire(t.Context()), r.Complete(t.Context(), g.h)))
			g.wantData(g.path, "restored")
			if r.Kept != "" {
				g.wantData(r.Kept, "data")
			}
			must(t, errors.Join(r.Undo(t.Context(), g.h), r.Undo(t.Context(), g.h)))
			g.wantData(g.restored, "restored")
			if r.Old != "" {
				g.wantData(r.Old, "data")
			}
		})
	}
}

func TestDatedNameOfAnImage(t *testing.T) {
	const date = "-before-20270109T101500Z"
	for name, want := range map[string]string{
		"web1.qcow2":                      "web1" + date + ".qcow2",
		"web1":                            "web1" + date,
		"mail.example-org":                "mail.example-org" + date,
		strings.Repeat("é", 125) + ".img": strings.Repeat("é", 113) + date + ".img",
	} {
		if got := datedName("/vms/"+name, time.Date(2027, 1, 9, 11, 15, 0, 0, time.FixedZone("", 3600))); got != "/vms/"+want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRollbackOverwritesNoFile(t *testing.T) {
	g := newRollbackGuest(t)
	for now, seconds := time.Now(), time.Duration(0); seconds < 30; seconds++ {
		writeImage(t, datedName(g.path, now.Add(seconds*time.Second)))
	}
	r := g.replacement()
	blocked := func(path string, step func() error) error {
		t.Helper()
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("got %v for %s, want a free name", err, path)
		}
		must(t, os.WriteFile(path, []byte("other"), 0o600))
		err := step()
		wantError(t, err, "to "+path+": file already exists")
		g.wantData(path, "other")
		must(t, os.Remove(path))
		must(t, step())
		return err
	}
	retire := func() error { return r.Retire(t.Context()) }
	undo := func() error { return r.Undo(t.Context(), g.h) }

	blocked(r.Kept, retire)
	blocked(g.path, func() error { return r.Complete(t.Context(), g.h) })
	blocked(g.restored, undo)
	must(t, retire())
	wantError(t, blocked(g.path, undo), "the previous image")
	g.wantData(g.path, "data")

	must(t, errors.Join(retire(), os.Remove(r.Kept)))
	wantError(t, undo(), "no such file")
}

func TestRestoredImageGetsTheOwnerAndTheMode(t *testing.T) {
	check.NeedRoot(t)
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_FCHOWNAT, "chown", 1)
		for refusal, want := range map[unix.Errno]string{0: "12:34 -r--r-----", unix.EINVAL: "0:0 -rw-------"} {
			t.Run(want, func(t *testing.T) {
				g := newRollbackGuest(t)
				must(t, errors.Join(os.Chown(g.path, 12, 34), os.Chmod(g.path, 0o440)))
				r := g.replacement()
				calls.during(t, func(c inject.Call) unix.Errno {
					if c.Name == "chown" {
						return refusal
					}
					return 0
				}, func() { must(t, r.Retire(t.Context())) })

				info, err := os.Stat(g.restored)
				must(t, err)
				owner := info.Sys().(*syscall.Stat_t)
				if got := fmt.Sprint(owner.Uid, ":", owner.Gid, " ", info.Mode()); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			})
		}
	})
}

// After the failure, the storage cannot say for a while whether the rename has taken effect.
func TestRenameOfUnknownOutcomeIsUndone(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_RENAMEAT, "rename", 1)
		interceptAlso(unix.SYS_NEWFSTATAT, "stat", 1)
		for _, failing := range []string{"rename", "flush"} {
			for step := range int32(2) {
				t.Run(fmt.Sprint(failing, step), func(t *testing.T) {
					g := newRollbackGuest(t)
					r := g.replacement()
					var count atomic.Int32
					calls.during(t, func(c inject.Call) unix.Errno {
						if c.Name == failing && count.Add(1) > step || c.Name == "stat" && count.Load() > step {
							return unix.EIO
						}
						return 0
					}, func() {
						err := r.Retire(t.Context())
						if err == nil {
							err = r.Complete(t.Context(), g.h)
						}
						wantError(t, err, "input/output error")
						wantError(t, r.Undo(t.Context(), g.h), "input/output error")
					})
					must(t, r.Undo(t.Context(), g.h))
					g.wantUnchanged()
				})
			}
		}
	})
}

// expiringContext reaches its deadline when its channel is closed.
type expiringContext struct {
	context.Context
	expired chan struct{}
}

func (c expiringContext) Done() <-chan struct{} { return c.expired }

func (c expiringContext) Err() error {
	select {
	case <-c.expired:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

func TestStalledRenameDoesNotOverwriteThePreviousImage(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_RENAMEAT, "rename", 1)
		calls.concurrent = true
		g := newRollbackGuest(t)
		r := g.replacement()
		must(t, r.Retire(t.Context()))

		ctx, resumed := expiringContext{context.Background(), make(chan struct{})}, make(chan struct{})
		calls.during(t, func(c inject.Call) unix.Errno {
			if c.Name == "rename" && ctx.Err() == nil {
				close(ctx.expired)
				check.Receive(t, resumed, "the end of the stall")
			}
			return 0
		}, func() {
			wantError(t, r.Complete(ctx, g.h), "not responding")
			wantError(t, r.Undo(t.Context(), g.h), "not responding")
			close(resumed)
			check.Until(t, "the rename", func() bool { _, err := os.Lstat(g.restored); return err != nil })
		})
		g.wantData(r.Kept, "data")
		must(t, r.Undo(t.Context(), g.h))
		g.wantUnchanged()
	})
}

func replacedElement(t *testing.T, text string) *etree.Element {
	tree, err := guestxml.ReadTree(text)
	must(t, err)
	return tree.Element
}

func TestRestoredDiskIsAttachedAtItsPlace(t *testing.T) {
	const restored = `<disk type="file"><driver type="raw" cache="none" io="native"/><source file="/vms/new.raw"/></disk>`
	const current = `<disk type="volume"><driver cache="unsafe" discard="unmap"/><source pool="vms" volume="web"/></disk>`
	for left, want := range map[bool]string{
		true:  strings.Replace(restored, "new.raw", "web", 1),
		false: `<disk type="volume"><driver type="raw" cache="unsafe" discard="unmap"/><source pool="vms" volume="web"/></disk>`,
	} {
		disk := replacedElement(t, restored)
		Place{Path: "/vms/web", Left: left}.Attach(disk, replacedElement(t, current))
		if got := guestxml.Text(disk); got != guestxml.Text(replacedElement(t, want)) {
			t.Errorf("left: %t: got %s, want %s", left, got, want)
		}
	}
}

func TestVolumeThatCannotBeLookedUpMayBeTheReplacedImage(t *testing.T) {
	g := newRollbackGuest(t)
	r, h := g.replacement(), withoutLibvirt(t, g.h)
	e := replacedElement(t, "<domain>"+volumeToReplace+fileDisk("vdb", r.Kept)+"</domain>")
	_, err := r.PointAtKept(t.Context(), h, e)
	wantError(t, err, "connect to libvirt")
	if changed, err := r.PointBack(t.Context(), h, e); !changed || err != nil {
		t.Errorf("got %t and %v, want the way back to need no volume", changed, err)
	}
}

func TestSnapshotsFollowAReplacedImage(t *testing.T) {
	g := newRollbackGuest(t)
	g.startPool()
	const link, kept = "/vms/link", "/vms/kept"
	place, left := Place{Path: link, Name: g.path}, Place{Path: link, Name: g.path, Left: true}
	renamed := Replacement{Place: place, Old: g.path, Kept: kept}
	toKept, back := (*Replacement).PointAtKept, (*Replacement).PointBack
	for name, c := range map[string]struct {
		r            Replacement
		point        func(*Replacement, context.Context, *virt.Host, *etree.Element) (bool, error)
		source, want string // want is empty if nothing changes
	}{
		"by its link":           {renamed, toKept, "file='" + link + "'", kept},
		"by its name":           {renamed, toKept, "file='" + g.path + "'", kept},
		"as a volume":           {renamed, toKept, "pool='vms' volume='web.img'", kept},
		"another file":          {renamed, toKept, "file='vms/web.img'", ""},
		"an unknown volume":     {Replacement{Place: Place{Path: link}, Kept: kept}, toKept, "pool='none' volume='web.img'", ""},
		"a deleted image":       {Replacement{Place: place}, toKept, "file='" + link + "'", ""},
		"back":                  {renamed, back, "file='" + kept + "'", link},
		"back from set aside":   {Replacement{Place: left, Kept: kept}, back, "file='" + kept + "'", link},
		"back, another file":    {renamed, back, "file='/vms/other'", ""},
		"back, renamed earlier": {Replacement{Place: place, Kept: kept}, back, "file='" + kept + "'", ""},
	} {
		e := replacedElement(t, "<domainsnapshot><domain><disk><source "+c.source+"/></disk></domain></domainsnapshot>")
		before := guestxml.Text(e)
		changed, err := c.point(&c.r, t.Context(), g.h, e)
		must(t, err)
		got := nameOf(e.FindElement(".//source"))
		if guestxml.Text(e) == before {
			got = ""
		}
		if got != c.want || changed != (c.want != "") {
			t.Errorf("%s: got %q (changed: %t), want %q", name, got, changed, c.want)
		}
	}
}
