package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// asideFile is leftFile after the image has been set aside.
func asideFile(t *testing.T) leftGuest {
	g := leftFile(t)
	must(t, g.setAside())
	return g
}

func (g leftGuest) changeOwn(change func(*Own)) { changeRecordedImage(g.T, g.h, g.uuid, change) }

func (g leftGuest) beginMerge() error { return BeginMerge(g.Context(), g.h, g.uuid, "vda") }

// defineWith replaces a text in the guest's definition.
func (g leftGuest) defineWith(old, updated string) {
	g.Helper()
	text, _, err := g.h.ReadDefinition(g.Context(), "mover")
	must(g.T, err)
	must(g.T, g.h.Define(g.Context(), strings.Replace(text, old, updated, 1)))
}

// defineNeighbour defines another guest with these devices.
func defineNeighbour(t *testing.T, h *virt.Host, devices string) (d *libvirt.Domain) {
	t.Helper()
	must(t, h.WithConnection(t.Context(), "define", func(c *libvirt.Connect) (err error) {
		d, err = c.DomainDefineXML(`<domain type='test'><name>neighbour</name><memory>1024</memory>
			<os><type>hvm</type></os><devices>` + devices + `</devices></domain>`)
		return err
	}))
	t.Cleanup(func() { must(t, errors.Join(d.Undefine(), d.Free())) })
	return d
}

func TestWhenAGuestHasLeftItsImage(t *testing.T) {
	local := Own{Target: "vda", Path: "/vms/5/vda.raw", ID: storageid.ID{Mount: "/proc"}}
	shared, device, network := local, local, local
	shared.Shared, device.Block, network.Path = true, true, cephA
	for name, c := range map[string]struct {
		o          Own
		now        string
		here, want bool
	}{
		"a local file, and any image elsewhere": {local, fileDisk("vda", local.Path), false, true},
		"a local file, and any image here":      {local, fileDisk("vda", "/other"), true, false},
		"a local file, and a copy here":         {local, fileDisk("vda", onReplica), true, true},
		"a device, and any image":               {device, fileDisk("vda", "/other"), false, false},
		"a network disk, and any image":         {network, fileDisk("vda", "/other"), false, false},
		"a share, and a copy":                   {shared, fileDisk("vda", onReplica), false, true},
		"a share, and another disk on a copy":   {shared, fileDisk("vdb", onReplica), false, false},
		"a share, and an overlay":               {shared, fileDisk("vda", "/disks/g/7/vda.qcow2"), false, false},
		"a share, and its own overlay here":     {shared, fileDisk("vda", "/disks/g/7/"+storage.OwnOverlayName("vda")), true, false},
		"a share, and a namesake of a copy":     {shared, fileDisk("vda", "/vms/web/vda.raw"), false, false},
		"a share that looks like a copy":        {shared, fileDisk("vda", shared.Path), false, false},
	} {
		d := Departure{Now: domainFromXML(t, "<devices>"+c.now+"</devices>"), Here: c.here}
		if got := d.hasLeft(c.o); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

// hamgr cannot tell whether other hosts mount the same file system of FUSE.
func TestAnotherHostMayUseAnImageThatHasAServer(t *testing.T) {
	check.NeedRoot(t)
	dir := realTempDir(t)
	server, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must(t, err)
	err = unix.Mount("none", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", server))
	must(t, errors.Join(err, unix.Close(server))) // Nothing waits for a server that has ended.
	defer func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) }()

	d := Departure{Now: domainFromXML(t, "<devices>"+fileDisk("vda", "/other")+"</devices>")}
	if d.hasLeft(Own{Target: "vda", Path: dir + "/web", ID: storageid.ID{Mount: dir}}) {
		t.Error("the guest counts as having left the image")
	}
}

func TestNetworkImageIsOnlyRecordedAsSetAside(t *testing.T) {
	g := leftFile(t)
	g.defineWith(g.path, "rbd-image")
	g.changeOwn(func(o *Own) { *o = Own{Target: "vda", Path: "rbd-image", Size: 5, Unfit: "it is far away"} })
	must(t, g.setAside())
	g.tidy(true)
	o := g.own()
	answer := o.Check(t.Context())
	wantError(t, answer.Err, "cannot be examined: it is far away")
	if size, _, exists := o.Usage(t.Context()); !o.IsAside || o.Location() != o.Path || size != 5 || !exists {
		t.Errorf("got %+v with %d bytes, want an image of 5 bytes that is set aside under its name", o, size)
	}

	must(t, g.reclaim())
	if o := g.own(); o.IsAside {
		t.Errorf("got %+v, want an image in use", o)
	}
	must(t, g.setAside())
	g.tidy(false)
	g.wantNoRecord()
}

func TestImageThatIsGoneIsRetiredInsteadOfSetAside(t *testing.T) {
	g := leftFile(t)
	must(t, errors.Join(os.Remove(g.path), g.setAside()))
	if got := recordedImages(t, g.h, g.uuid); len(got) != 1 || !got[0].Retired {
		t.Errorf("got %+v, want a retired image", got)
	}
	g.tidy(true)
	g.wantNoRecord()
}

func TestImageStaysInPlaceWhileItsUsersAreUnknown(t *testing.T) {
	g := leftFile(t)
	wantError(t, SetAside(t.Context(), withoutLibvirt(t, g.h), g.uuid, g.runsFrom(onReplica)), virt.ErrClosed.Error())
	g.wantFiles("web.img")
}

func TestVersionOfAFileBeforeItsRenameIsRecorded(t *testing.T) {
	g := leftFile(t)
	want, err := storage.VersionsOf([]string{g.path})
	must(t, errors.Join(err, g.setAside()))
	renamed, err := storage.VersionsOf([]string{g.own().Aside})
	if got := g.own(); got.Left != want[0] || got.Renamed != renamed[0].Changed || err != nil {
		t.Errorf("got %+v and %v, want %+v, and then the ctime of %+v", got, err, want[0], renamed)
	}
}

func TestMergeEndsOnlyOnceItsQEMUCannotWrite(t *testing.T) {
	for name, c := range map[string]struct {
		change func(leftGuest, *Departure)
		err    string
	}{
		"the guest is here":       {change: func(_ leftGuest, d *Departure) { d.Here = true }},
		"the guest has come back": {change: func(_ leftGuest, d *Departure) { d.Holds = func() bool { return false } }},
		"the QEMU still runs": {func(g leftGuest, _ *Departure) {
			f, err := os.Open(g.own().Aside)
			must(g.T, err)
			g.Cleanup(func() { f.Close() })
			must(g.T, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
		}, ErrImageInUse.Error()},
		"the image has been replaced": {func(g leftGuest, _ *Departure) {
			must(g.T, os.Rename(writeImage(g.T, g.path+".new"), g.own().Aside))
		}, "has been replaced"},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			must(t, g.beginMerge())
			d := g.runsFrom(onReplica)
			c.change(g, &d)
			wantError(t, SetAside(t.Context(), g.h, g.uuid, d), c.err)
			if o := g.own(); !o.Merging {
				t.Errorf("got %+v, want the merge to go on", o)
			}
		})
	}
}

// Its replica's standby has the image open.
func TestLockOnAnImageWithoutAMergeIsNoError(t *testing.T) {
	g := asideFile(t)
	before := g.own()
	f, err := os.Open(before.Aside)
	must(t, err)
	defer f.Close()
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
	must(t, errors.Join(g.setAside(), EndMerge(t.Context(), g.h, g.uuid, "vda")))
	if got := g.own().Stamp; got != before.Stamp {
		t.Errorf("got the stamp %s, want %s", got, before.Stamp)
	}
}

func TestSetAsideImageSurvivesACopyOfItsStorage(t *testing.T) {
	t.Run("a merge", func(t *testing.T) {
		g := asideFile(t)
		must(t, g.copyImage())
		must(t, g.beginMerge())
		g.wantCheck(storageid.Present)
	})
	t.Run("a start", func(t *testing.T) {
		g := asideFile(t)
		must(t, g.copyImage())
		must(t, g.reclaim())
		g.wantData(g.path, "data")
	})
}

func TestImageOnUnmountedStorageIsNotGone(t *testing.T) {
	unmount := func(o *Own) { o.ID.Mount = filepath.Dir(o.Path) + "/unmounted" }
	g := asideFile(t)
	g.changeOwn(unmount)
	must(t, os.Remove(g.own().Aside))
	g.wantCheck(storageid.Unreachable)
	g.tidy(false)
	wantError(t, g.giveBack(), "not mounted")
}

func TestGivingBackAnImageThatIsInPlaceChangesNothing(t *testing.T) {
	g := leftFile(t)
	if o, err := GiveBack(t.Context(), g.h, g.uuid, "vda", true); o.nameInUse() != g.path || err != nil {
		t.Errorf("got %+v and %v, want %s", o, err, g.path)
	}
	g.wantFiles("web.img")
}

func TestPoolLearnsOfAnImageThatHasItsNameAgain(t *testing.T) {
	for name, c := range map[string]struct{ before, do func(leftGuest) }{
		"it is renamed":  {func(leftGuest) {}, func(g leftGuest) { must(g.T, g.giveBack()) }},
		"it is replaced": {leftGuest.runFromNewFile, func(g leftGuest) { must(g.T, g.retire("vda", g.path)) }},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			c.before(g)
			startPool(t, g.h, `<pool type='dir'><name>vms</name><target><path>`+filepath.Dir(g.path)+`</path></target></pool>`)
			if got := countRefreshes(t, "vms", func() { c.do(g) }); got != 1 {
				t.Errorf("got %d refreshes, want 1", got)
			}
		})
	}
}

func TestStartLeavesASetAsideImageAlone(t *testing.T) {
	for name, change := range map[string]func(leftGuest){
		"the guest runs":                    func(g leftGuest) { must(g.T, g.domain.Create()) },
		"it has another image":              func(g leftGuest) { g.defineWith(g.path, "/other") },
		"it is defined with the other name": func(g leftGuest) { g.defineWith(g.path, g.own().Aside) },
		"the image is gone":                 func(g leftGuest) { must(g.T, os.Remove(g.own().Aside)) },
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			change(g)
			must(t, g.reclaim())
			if entry, err := lookAt(t.Context(), g.path); entry.exists || !g.own().IsAside || err != nil {
				t.Errorf("got %+v and %v at the owner's name, want nothing", entry, err)
			}
		})
	}
}

func TestStartWithoutImagesNeedsNoRecord(t *testing.T) {
	g := asideFile(t)
	wantError(t, Reclaim(t.Context(), withoutLibvirt(t, g.h), "mover"), virt.ErrClosed.Error())
	must(t, Reclaim(t.Context(), g.h, "undefined"))

	makeUnreadable(t, string(ownFile(g.h, g.uuid)))
	g.defineWith("</disk>", "<readonly/></disk>")
	must(t, g.reclaim())
}

func TestRetiredImageFromWhichAGuestStartsIsItsImageAgain(t *testing.T) {
	for name, c := range map[string]struct {
		retired bool
		other   Own
		want    bool
	}{
		"the disk has no other image":  {true, Own{Target: "vdb"}, false},
		"its other image is retired":   {true, Own{Target: "vda", Retired: true}, false},
		"the disk has a present image": {true, Own{Target: "vda"}, true},
		"it was not retired":           {false, Own{Target: "vdb"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			o := g.own()
			o.Retired = c.retired
			must(t, errors.Join(ownFile(g.h, g.uuid).Store(OwnRecord{Images: []Own{o, c.other}}), g.reclaim()))
			g.wantData(g.path, "data")
			if got := recordedImages(t, g.h, g.uuid)[0].Retired; got != c.want {
				t.Errorf("got retired = %t, want %t", got, c.want)
			}
		})
	}
}

func TestOnlyTheGuestsLaterWritesPreventAStartFromItsImage(t *testing.T) {
	g := asideFile(t)
	dir := filepath.Dir(g.overlay())
	makeUnreadable(t, dir+"/vdb.qcow2")
	wantError(t, g.reclaim(), "is a directory")
	g.wantAside()

	must(t, os.RemoveAll(dir+"/vdb.qcow2"))
	newFile(t, dir+"/replica")
	must(t, g.reclaim())
	g.wantData(g.path, "data")
}

func TestWhichOverlaysLieOnAnImage(t *testing.T) {
	g := asideFile(t)
	current := g.overlay()
	earlier, unrelated := filepath.Dir(current)+"/vdb.qcow2", filepath.Dir(current)+"/vdc.qcow2"
	o := g.own()
	writeQcow2(t, earlier, o.Aside)
	writeQcow2(t, unrelated, "/other")
	must(t, os.Symlink("/missing/pool", filepath.Dir(current)+"/vdd.qcow2"))
	record := storage.BaseRecord{BaseVersion: o.Version}
	record.Size++
	must(t, storage.RecordBase(earlier, record))

	wantOverlays := func(when string, o Own, want ...string) {
		t.Helper()
		if got, err := OverlaysOn(t.Context(), g.h, g.uuid, o); !slices.Equal(got, want) || err != nil {
			t.Errorf("%s: got %q and %v, want %q", when, got, err, want)
		}
	}
	wantOverlays("unchanged", o, current)
	mixed := o
	mixed.Mixed = true
	wantOverlays("partly merged", mixed, current, earlier)
	must(t, os.Remove(o.Aside))
	wantOverlays("of unknown version", o, current, earlier)
}

func TestStoppedGuestListsItsSetAsideImage(t *testing.T) {
	for name, c := range map[string]struct {
		change func(leftGuest)
		want   string
	}{
		"it is set aside":     {func(leftGuest) {}, "web.img.hamgr-base"},
		"it is retired":       {func(g leftGuest) { g.changeOwn(func(o *Own) { o.Retired = true }) }, "web.img"},
		"it has its name":     {func(g leftGuest) { must(g.T, g.giveBack()) }, "web.img"},
		"the guest runs":      {func(g leftGuest) { must(g.T, g.domain.Create()) }, "web.img"},
		"it has another disk": {func(g leftGuest) { g.defineWith(g.path, "/other") }, "other"},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			c.change(g)
			got, err := OfGuest(t.Context(), g.h, "mover")
			if err != nil || got.UUID != g.uuid || len(got.Paths) != 1 || filepath.Base(got.Paths[0]) != c.want {
				t.Errorf("got %+v and %v, want %s", got, err, c.want)
			}
		})
	}
	if _, err := OfGuest(t.Context(), moveHost(t), "undefined"); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v, want %v", err, virt.ErrNoDomain)
	}
}

func TestWhichSetAsideImagesMayHaveBackingFiles(t *testing.T) {
	h := recordHost(t,
		Own{Path: "/a", Aside: "/a.hamgr-base", IsAside: true, Format: "qcow2"}, Own{Path: "/b", Aside: "/b.hamgr-base", Format: "raw"},
		Own{Path: "/c", Format: "qcow2"}, Own{Path: cephA, Aside: cephA, Format: "qcow2"})
	if got, err := ownWithBacking(h); !slices.Equal(got, []string{"/a.hamgr-base", "/c"}) || err != nil {
		t.Errorf("got %q and %v, want the local qcow2 images", got, err)
	}
}

func TestUsageOfSetAsideImages(t *testing.T) {
	dir := t.TempDir()
	older, newer := writeImage(t, dir+"/older"), writeImage(t, dir+"/newer")
	must(t, errors.Join(os.Chtimes(older, baseTime, baseTime.Add(-time.Hour)), os.Chtimes(newer, baseTime, baseTime)))
	var st unix.Stat_t
	must(t, unix.Stat(newer, &st))
	one := uint64(st.Blocks) * statBlockSize
	if bytes, written := UsageOf(t.Context(), []string{newer, dir + "/missing", older}); bytes != 2*one || !written.Equal(baseTime) {
		t.Errorf("got %d bytes and %v, want %d and %v", bytes, written, 2*one, baseTime)
	}

	for name, c := range map[string]struct {
		o      Own
		bytes  uint64
		exists bool
	}{
		"a file":                  {Own{Aside: newer}, one, true},
		"a device":                {Own{Aside: newer, Block: true}, 7, true},
		"a deleted image":         {Own{Aside: dir + "/missing", Block: true}, 0, false},
		"one that cannot be seen": {Own{Aside: newer + "/below"}, 0, true},
	} {
		c.o.Path, c.o.Size = "/web", 7
		if bytes, _, exists := c.o.Usage(t.Context()); bytes != c.bytes || exists != c.exists {
			t.Errorf("%s: got %d bytes and %t, want %d and %t", name, bytes, exists, c.bytes, c.exists)
		}
	}
}

// A rollback gives a set-aside image a dated name, and its owner may delete it. The disk's next image then gets the same
// set-aside name.
func TestSetAsideNameBelongsToOneImage(t *testing.T) {
	for name, leave := range map[string]func(leftGuest) error{
		"this host renames it": leftGuest.setAside,
		"another host renames it": func(g leftGuest) error {
			g.changeOwn(func(o *Own) { o.Shared = true })
			must(g.T, os.Rename(g.path, g.path+".hamgr-base"))
			return errors.Join(FollowRenames(g.Context(), g.h, g.uuid, func(bool) bool { return false }), g.setAside())
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			must(t, os.Rename(g.own().Aside, datedName(g.path, time.Now())))
			g.runFromNewFile()
			g.replicate(Disk{Target: "vda", Image: Image{Path: g.path, Format: "raw"}})
			g.tidy(true)
			must(t, errors.Join(g.domain.Destroy(), leave(g)))

			overlay := filepath.Join(filepath.Dir(g.overlay()), storage.OwnOverlayName("vda"))
			writeQcow2(t, overlay, g.own().Aside)
			g.replicate(Disk{Target: "vda", Image: Image{Path: overlay, Format: "qcow2"}})
			g.wantCheck(storageid.Present)
			if images := recordedImages(t, g.h, g.uuid); len(images) != 1 {
				t.Errorf("got %+v, want only the image that exists", images)
			}
		})
	}
}

// lockAsQEMU holds a lock on an image until the test ends.
func lockAsQEMU(t *testing.T, path string) {
	f, err := os.Open(path)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
}

func TestLaterChecksDoNotOverruleThisHostsGuests(t *testing.T) {
	g := leftFile(t)
	g.changeOwn(func(o *Own) { o.Shared, o.Block = true, true })
	d := g.runsFrom(onReplica)
	d.UsedElsewhere = func(context.Context, Own) (bool, error) { return false, nil }
	wantError(t, SetAside(t.Context(), withoutLibvirt(t, g.h), g.uuid, d), virt.ErrClosed.Error())
	defineNeighbour(t, g.h, fileDisk("vda", g.path))
	wantError(t, SetAside(t.Context(), g.h, g.uuid, d), ErrImageInUse.Error())
}

func TestSettingAsideKeepsTheRecordOfOtherDisks(t *testing.T) {
	g := leftFile(t)
	other := Own{Target: "vdb", Path: "/data", Aside: "/data.hamgr-base", IsAside: true}
	must(t, errors.Join(ownFile(g.h, g.uuid).Store(OwnRecord{Images: []Own{g.own(), other}}), g.setAside()))
	if got := recordedImages(t, g.h, g.uuid)[1]; !got.IsAside || got.Retired {
		t.Errorf("got %+v, want %+v", got, other)
	}
}

func TestLinkOfAnEarlierReleaseStaysRecorded(t *testing.T) {
	for name, do := range map[string]func(leftGuest) error{
		"the guest leaves": leftGuest.setAside, "a merge is completed again": leftGuest.giveBack, "the guest starts": leftGuest.reclaim,
		"the disk is detached": func(g leftGuest) error { g.tidy(true); g.replicate(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			link := g.giveBackWithALink()
			must(t, do(g))
			if got := recordedImages(t, g.h, g.uuid); len(got) != 1 || got[0].Link != link {
				t.Errorf("got %+v, want the link %s", got, link)
			}
		})
	}
}

// A reboot removes a link in /dev, which a snapshot may need again.
func TestNameOfAMissingLinkIsNotUsed(t *testing.T) {
	g := leftFile(t)
	g.changeOwn(func(o *Own) { o.Link = g.path + ".hamgr-base" })
	must(t, g.setAside())
	g.wantFiles("web.img.hamgr-base-2")
}

func TestMissingFileHasNoVersion(t *testing.T) {
	if got := versionOfFile(t.Context(), t.TempDir()+"/missing"); got != (storage.FileVersion{}) {
		t.Errorf("got %+v, want nothing", got)
	}
}

func TestRepairCountsUntilAMergeWrites(t *testing.T) {
	bothWays(t, "it writes", func(t *testing.T, writes bool) {
		g := asideFile(t)
		g.changeOwn(func(o *Own) { o.Repaired = o.Version })
		must(t, errors.Join(g.beginMerge(), os.Rename(g.own().Aside, g.path))) // The name is lent during a merge.
		if writes {
			must(t, os.Truncate(g.path, 1))
		}
		must(t, EndMerge(t.Context(), g.h, g.uuid, "vda"))
		if o := g.own(); o.Merging || (o.Repaired == wire.BaseVersion{}) != writes {
			t.Errorf("got %+v, want no merge, and the repair forgotten: %t", o, writes)
		}
	})
}

func TestNoMergeIntoADoubtfulImage(t *testing.T) {
	for want, change := range map[string]func(*testing.T, *Own){
		"is damaged":         func(_ *testing.T, o *Own) { o.Damage = "a leak" },
		errNotClosed.Error(): func(_ *testing.T, o *Own) { o.Repairing = true },
		"has changed":        func(_ *testing.T, o *Own) { o.Unfit, o.Version.Size = "it is encrypted", 1 },
		"is a directory": func(t *testing.T, o *Own) {
			o.Format, o.Version = "qcow2", wire.BaseVersion{}
			makeUnreadable(t, o.Aside)
		},
	} {
		t.Run(want, func(t *testing.T) {
			g := asideFile(t)
			g.changeOwn(func(o *Own) { change(t, o) })
			wantError(t, g.beginMerge(), want)
		})
	}
}

func TestImageKeepsOnlyASetAsideNameThatItHas(t *testing.T) {
	g := asideFile(t)
	g.changeOwn(func(o *Own) { o.Repaired, o.Checked, o.Damage, o.Owner = o.Version, true, "a leak", "+0:+0" })
	must(t, os.Rename(g.own().Aside, g.path+".away"))
	_, err := GiveBack(t.Context(), g.h, g.uuid, "vda", true)
	wantError(t, err, "no such file")

	must(t, os.Rename(g.path+".away", g.path))
	lockAsQEMU(t, g.path) // libvirt has not recorded an owner.
	wantOwnWarning(t, g.h, "record the owner of", func() { _, err = GiveBack(t.Context(), g.h, g.uuid, "vda", true) })
	if o := g.own(); o.Aside != "" || o.Checked || o.Damage != "" || o.Repaired != (wire.BaseVersion{}) || err != nil {
		t.Errorf("got %+v and %v, want an image in use, without the results of earlier checks", o, err)
	}
}

func TestWhichImagesAGuestCanStartFrom(t *testing.T) {
	repairing := func(g leftGuest) { g.changeOwn(func(o *Own) { o.Repairing = true }) }
	locked := func(g leftGuest) { lockAsQEMU(g.T, g.own().Aside) }
	for name, c := range map[string]struct {
		change func(leftGuest)
		err    string
	}{
		"a crash has left its name lent": {func(g leftGuest) { must(g.T, os.Rename(g.own().Aside, g.path)) }, ""},
		"its repair was interrupted":     {repairing, ""},
		"it is being read":               {locked, ""},
		"it is being repaired":           {func(g leftGuest) { repairing(g); locked(g) }, ErrRepairing.Error()},
		"it is in place, and partly merged": {func(g leftGuest) {
			must(g.T, g.giveBack())
			g.changeOwn(func(o *Own) { o.Mixed = true })
		}, "a merge into it is unfinished"},
		"it is a device in use": {func(g leftGuest) {
			makeUnreadable(g.T, g.overlay())
			must(g.T, g.giveBack())
			g.changeOwn(func(o *Own) { o.Name = "" })
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			g := asideFile(t)
			c.change(g)
			if wantError(t, g.reclaim(), c.err); c.err == "" && g.own().IsAside {
				t.Errorf("got %+v, want an image in use", g.own())
			}
		})
	}
}
