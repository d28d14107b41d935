package replica

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/inject"
)

func (c *site) nextReplica(disks []wire.Disk) *replica {
	hello := c.nextHello()
	hello.Disks = disks
	return newReplica(c.Host, hello)
}

func TestWhenTheImageOfAMoveCountsAsUnchanged(t *testing.T) {
	device := func(c *ownSite) {
		c.move.Files[0].Device, c.move.Stamps = true, map[string]string{c.own().Path: c.own().Stamp}
		c.changeBase() // Only its samples would tell.
	}
	for name, test := range map[string]struct {
		change func(*ownSite)
		want   string // in the error
	}{
		"it was only renamed":  {func(*ownSite) {}, ""},
		"it had another size":  {func(c *ownSite) { c.move.Files[0].Size++ }, "has changed"},
		"it was touched":       {func(c *ownSite) { c.recordImageAs(func(o *image.Own) { o.Left.Changed++ }) }, "has changed"},
		"it is gone":           {func(c *ownSite) { must(t, os.Remove(c.aside)) }, "no such file"},
		"an unreadable record": {func(c *ownSite) { c.hide(c.ownRecord()) }, "read the record"},
		"it is still in place": {func(c *ownSite) {
			must(t, os.Rename(c.aside, c.own().Path))
			c.move = handoverOf(t, c.own().Path)
			c.recordImageAs(func(o *image.Own) { o.IsAside = false })
		}, ""},
		"a device":                     {device, ""},
		"a device with another stamp":  {func(c *ownSite) { device(c); c.recordImageAs(func(o *image.Own) { o.Stamp = "new" }) }, "not been set aside"},
		"a device that was given back": {func(c *ownSite) { device(c); c.recordImageAs(func(o *image.Own) { o.IsAside = false }) }, "not been set aside"},
	} {
		c := newOwnSite(t)
		test.change(&c)
		if err := c.nextReplica(nil).checkLeft(&c.move); (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}

func TestHowTheImagesOfAMoveBecomeAReplica(t *testing.T) {
	c := newOwnSite(t)
	r, base := c.nextReplica(nil), c.base()
	own, overlay := c.move.Images["vda"], image.Image{Path: "/1/vda.own.qcow2", Format: "qcow2"}
	raw := func(path string) image.Image { return image.Image{Path: path, Format: "raw"} }
	type images = map[string]image.Image
	for name, test := range map[string]struct {
		images         images
		noBase, ok     bool
		dir            string
		bases, ranFrom int
	}{
		"the owner's image":          {images: images{"vda": own}, ok: true, bases: 1},
		"an overlay on it":           {images: images{"vda": overlay}, ok: true, dir: "/1", bases: 1, ranFrom: 1},
		"that image and a copy":      {images: images{"vda": own, "vdb": raw("/1/vdb.raw")}, ok: true, dir: "/1", bases: 1},
		"a copy despite the base":    {images: images{"vda": raw("/1/vda.raw")}, ok: true, dir: "/1"},
		"another image":              {images: images{"vda": raw("/images/new.raw")}},
		"another image, and no base": {images: images{"vda": raw("/images/new.raw")}, noBase: true},
		"an overlay without a base":  {images: images{"vda": overlay}, noBase: true},
		"a converted copy":           {images: images{"vda": {Path: "/1/vda.raw", Format: "qcow2"}}},
		"two copies":                 {images: images{"vda": raw("/1/vda.raw"), "vdb": raw("/2/vdb.raw")}},
		"no images":                  {},
	} {
		got, ok := r.sortLeft(&node.Handover{Images: test.images}, map[bool]storage.Bases{false: {base}}[test.noBase])
		if ok != test.ok || ok && (got.dir != test.dir || len(got.bases) != test.bases || len(got.ranFrom) != test.ranFrom) {
			t.Errorf("%s: got %+v and %t", name, got, ok)
		}
	}
}

func TestOnlyNewOverlaysArePlaced(t *testing.T) {
	c, _ := staleSite(t)
	var placed []wire.Disk
	c.Place = func(_ context.Context, _ *node.Node, _ diskstore.Guest, disks []wire.Disk) storage.Pools {
		placed = disks
		return nil
	}
	r := c.nextReplica([]wire.Disk{{Target: "vda", Allocated: 7}, {Target: "vdb"}, {Target: "vdc"}})
	r.placeOverlays(leftDisks{bases: storage.Bases{{Target: "vda"}, {Target: "vdb"}}, ranFrom: []string{"vdb"}})
	if want := []wire.Disk{{Target: "vda"}}; !slices.Equal(placed, want) {
		t.Errorf("got %+v, want %+v", placed, want)
	}
}

func TestEmptyOverlayIsMadeOnlyInAFreePlace(t *testing.T) {
	for name, test := range map[string]struct {
		prepare     func(ownSite, *replica)
		made, fails bool
	}{
		"the place is free": {prepare: func(ownSite, *replica) {}, made: true},
		"beside an older copy": {prepare: func(c ownSite, _ *replica) {
			must(t, storage.CreateSealed(c.node.Disks().CopyDir(g1, 1), c.move.Hello, time.Now(), nil, nil))
		}, made: true},
		"an earlier attempt is there": {prepare: func(c ownSite, r *replica) {
			must(t, storage.CreateSealed(r.diskDir(), c.move.Hello, time.Now(), nil, nil))
		}},
		"another cluster has it": {prepare: func(_ ownSite, r *replica) {
			must(t, errors.Join(os.MkdirAll(r.diskDir(), 0o700), storage.SetCluster(r.diskDir(), "theirs")))
		}, fails: true},
		"disk_dir has failed":  {prepare: func(c ownSite, _ *replica) { c.node.Storage.NoteFailure(c.node.DiskDir, "worn out") }, fails: true},
		"the pool is a file":   {prepare: func(c ownSite, _ *replica) { c.Place = placeIn(c.template) }, fails: true},
		"the image is no base": {prepare: func(c ownSite, _ *replica) { c.move.Images["vda"] = image.Image{Path: "/new"} }, fails: true},
		"the copies are unknown": {prepare: func(c ownSite, _ *replica) {
			must(t, os.Symlink(c.node.Disks().GuestDir(g1), c.node.Disks().GuestDir(g1)))
		}, fails: true},
		"another target": {prepare: func(_ ownSite, r *replica) { r.hello.Disks[0].Target = "sda" }},
	} {
		c := newOwnSite(t)
		c.node.ClusterID = "ours"
		r := c.nextReplica(vda(64, 1))
		test.prepare(c, r)
		err := r.demotePrevious(&c.move, storage.Bases{c.base()})
		_, recorded, _ := c.node.HandoverOf("u").Load()
		cluster, _ := storage.ClusterOf(r.diskDir())
		made := len(storage.Inspect(r.diskDir()).Bases) > 0
		if made != test.made || (err != nil) != test.fails || recorded == made || made && cluster != "ours" {
			t.Errorf("%s: got made = %t for the cluster %q, recorded = %t and %v", name, made, cluster, recorded, err)
		}
	}
}

// returnedAndLeft returns a site whose guest has run from its overlay on h2, and has then moved to h1 again.
func returnedAndLeft(t *testing.T) (c ownSite, overlay string) {
	c = newOwnSite(t)
	r := c.afterTheMove()
	write(t, r)
	c.commit(r)
	overlay = filepath.Join(c.failOverHere(r), "vda.own.qcow2")
	c.failOverToH1()
	c.move = handoverOf(t, overlay)
	c.move.Hello.Session, c.move.Images["vda"] = wire.HandoverOf("y").Session, image.Image{Path: overlay, Format: "qcow2"}
	must(t, c.node.HandoverOf("u").Store(c.move))
	return c, overlay
}

func TestOverlayThatTheGuestHasLeftIsItsNextReplica(t *testing.T) {
	c, overlay := returnedAndLeft(t)
	before, err := os.Stat(overlay)
	must(t, err)
	r := c.openSession("c", vda(64, 1), c.move.Moment())
	wantForm(t, r, "vda.own.qcow2", protocol.ResyncBitmap)
	if after, err := os.Stat(r.disks.Path(0)); err != nil || os.SameFile(before, after) {
		t.Errorf("got %v and the file that QEMU has written to, want it rewritten", err)
	}
}

func TestCopyStaysPrimaryIfItsDemotionFails(t *testing.T) {
	for name, prepare := range map[string]func(ownSite, *replica){
		"its storage has failed": func(c ownSite, _ *replica) { c.node.Storage.NoteFailure(c.node.DiskDir, "worn out") },
		"its base has another name": func(c ownSite, _ *replica) {
			c.recordImageAs(func(o *image.Own) { o.Aside, o.Format = "/elsewhere", "raw" })
		},
		"the record of the move stays": func(c ownSite, _ *replica) {
			record := string(c.node.HandoverOf("u"))
			must(t, errors.Join(os.Remove(record), os.MkdirAll(record+"/in the way", 0o700)))
		},
	} {
		c, overlay := returnedAndLeft(t)
		r := c.nextReplica(vda(64, 1))
		prepare(c, r)
		if err := r.demotePrevious(&c.move, storage.Bases{c.base()}); err == nil {
			t.Errorf("%s: got no error", name)
		}
		wantRole(t, storage.Inspect(filepath.Dir(overlay)), storage.RolePrimary)
	}
}

func TestCopyInAFailedPoolIsNotDemoted(t *testing.T) {
	c, pool := pooledSite(t)
	h := handoverOf(t, filepath.Join(c.failOverHere(c.protectWith(1)), "vda.raw"))
	c.failOverToH1()
	c.node.Storage.NoteFailure(pool, "worn out")
	if err := c.nextReplica(vda(64, 1)).demotePrevious(&h, nil); err == nil || !strings.Contains(err.Error(), "worn out") {
		t.Errorf("got %v, want the failure of the pool", err)
	}
}

func TestFailedDemotionIsReported(t *testing.T) {
	c, h := movedAway(t)
	r := c.nextReplica(vda(64, 1))
	var err error
	must(t, inject.Files(c.node.DiskDir, func(call inject.Call) unix.Errno {
		return map[string]unix.Errno{"rename": unix.EIO}[call.Name]
	}, func() { err = r.demotePrevious(&h, nil) }))
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}

	must(t, os.RemoveAll(filepath.Dir(h.Images["vda"].Path)))
	must(t, r.demotePrevious(&h, nil)) // There is nothing to demote.
}

func TestOlderImagesAreWhereTheirDataIs(t *testing.T) {
	want := func(c ownSite, want image.Image) {
		t.Helper()
		if got, err := c.nextReplica(vda(64, 1)).olderImages(nil); err != nil || !maps.Equal(got, map[string]image.Image{"vda": want}) {
			t.Errorf("got %v and %v, want %v", got, err, want)
		}
	}
	c := newOwnSite(t)
	want(c, image.Image{Path: c.aside, Format: "qcow2"})
	c, overlay := returnedAndLeft(t)
	want(c, image.Image{Path: overlay, Format: "qcow2"})
}

func TestOlderImageOfAnOverlayIsNotOpened(t *testing.T) {
	c, path := emptySite(t, core.ModeRestart, t.TempDir()), filepath.Join(t.TempDir(), "own.raw")
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, c.node.HandoverOf("u").Store(handoverOf(t, path)))
	if older, why := c.nextReplica(vda(64, 1)).openOlder(storage.Bases{{Target: "vda"}}); older != nil || why != "" {
		t.Errorf("got %v and %q, want neither", older, why)
	}
}

func TestCauseMentionsAComparisonOnlyIfOneWasImpossible(t *testing.T) {
	for resync, want := range map[protocol.Resync]string{
		protocol.ResyncFull: "stale; no image there could be compared", protocol.ResyncResume: "stale",
	} {
		c, _ := staleSite(t)
		r := c.openSession("a", vda(64, 1))
		r.resync, r.cause = resync, unusable("stale")
		if r.takeFromOlder(); r.cause.text != want || r.resync != resync {
			t.Errorf("got a %s resync because %q, want a %s one because %q", r.resync, r.cause.text, resync, want)
		}
	}
}
