package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// failCopy marks a closed copy as one that has lost writes.
func failCopy(t *testing.T, dir string) {
	must(t, os.WriteFile(filepath.Join(dir, "replica.failed"), nil, 0o600))
}

// release records that the guest has run on this host without the cluster knowing.
func (c *site) release() {
	c.node.Releases = node.NewReleases(c.node.DataDir)
	must(c.t, c.node.Releases.Add("u"))
}

func TestWhichFailedCopyIsDeletedForSpace(t *testing.T) {
	type request struct {
		on   storage.FileSystem
		own  diskstore.Guest
		open string
	}
	busy := func(c *site) { c.slots["g1"] = &slot{state: opening} }
	for name, test := range map[string]struct {
		change  func(c *site, r *request, dir string)
		deleted bool
	}{
		"of an idle guest":             {func(*site, *request, string) {}, true},
		"of a busy guest":              {func(c *site, _ *request, _ string) { busy(c) }, false},
		"before a busy guest's latest": {func(c *site, _ *request, _ string) { c.connect("b", 1<<20); busy(c) }, true},
		"of the claim's guest":         {func(c *site, r *request, _ string) { busy(c); r.own = g1 }, true},
		"the claim's own":              {func(_ *site, r *request, dir string) { r.own, r.open = g1, dir }, false},
		"on another file system":       {func(_ *site, r *request, _ string) { r.on++ }, false},
		"of an unprotected guest":      {func(c *site, _ *request, _ string) { c.apply(core.Command{Kind: core.Unprotect}) }, false},
		"of a released guest":          {func(c *site, _ *request, _ string) { c.release() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a")
			failCopy(t, dirs[0])
			r := request{on: storage.FileSystemOf(dirs[0])}
			test.change(c, &r, dirs[0])
			c.wantTold(func() {
				if got := c.deleteUnbootable(r.on, storage.PriorityReplica, r.own, r.open); got != test.deleted {
					t.Errorf("got deleted = %t, want %t", got, test.deleted)
				}
			})
			wantExists(t, !test.deleted, dirs[0])
		})
	}
}

// The cluster counts on the disks that the guest has run from, until it hears that they are gone.
func TestDeletionOfFailedPrimaryDisksIsReported(t *testing.T) {
	for withOlderCopy, want := range map[bool][]core.Kind{false: {core.SpareGone}, true: nil} {
		c, _ := staleSite(t)
		if withOlderCopy {
			c, _ = staleSite(t, "o")
		}
		dir := c.failOverHere(c.protectWith(1))
		c.failOverToH1()
		failCopy(t, dir)
		c.wantTold(func() { c.deleteUnbootable(storage.FileSystemOf(dir), storage.PriorityReplica, g1, "") }, want...)
		wantExists(t, false, dir)
	}
}

func TestCopiesOfTheBackupHostRankAsResyncs(t *testing.T) {
	c, _ := staleSite(t)
	if got := c.rankOf(core.Protection{Owner: core.Owner{Backup: "h2"}}, false); got != storage.PriorityResync {
		t.Errorf("got the priority %d, want %d", got, storage.PriorityResync)
	}
}

func TestBootableCopiesGoOldestFirst(t *testing.T) {
	const size = 4096 // of each copy
	for name, test := range map[string]struct {
		missing, elsewhere uint64
		inTheWay, released bool
		left               int
	}{
		"one is enough":                {missing: size, left: 1},
		"both are needed":              {missing: size + 1, left: 0},
		"the new copy would not fit":   {missing: 2*size + 1, left: 2},
		"it would not fit in its pool": {missing: size, elsewhere: 1, left: 2},
		"the new copy takes its place": {inTheWay: true, left: 1},
		"the guest has been released":  {missing: 2 * size, released: true, left: 2},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a", "b")
			hello, on, dir := c.nextHello(), storage.FileSystemOf(dirs[0]), ""
			if test.inTheWay {
				dir = dirs[0]
			}
			if test.released {
				c.release()
			}
			told := c.toldDuring(func() {
				must(t, c.makeSpace(hello, dir, map[storage.FileSystem]uint64{on: test.missing, on + 1: test.elsewhere}))
			})
			wantExists(t, false, dirs[:2-test.left]...)
			wantExists(t, true, dirs[2-test.left:]...)
			if (len(told) > 0) != (test.left == 0) {
				t.Errorf("got the commands %+v with %d copies left", told, test.left)
			}
		})
	}
}

// The older copy is on another timeline, so it may hold writes that exist nowhere else.
func TestDivergedCopyDoesNotCountAsSpace(t *testing.T) {
	c, dirs := staleSite(t, "a", "b")
	hello := c.nextHello()
	c.edit(func(p *core.Protection) { p.DisksSince = hello.Generation - 2 })
	must(t, c.makeSpace(hello, "", map[storage.FileSystem]uint64{storage.FileSystemOf(dirs[0]): 4096}))
	wantExists(t, true, dirs[0])
	wantExists(t, false, dirs[1])
}

// The disk has gained data since the seed was interrupted.
func TestContinuedSeedMustFit(t *testing.T) {
	c := smallSite(t)
	image := c.leaveSeed("g2", 14)
	if _, err := c.openSeed("g2", vda(64, 60)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	wantExists(t, true, image)
}

func TestCopyIsNotDeletedForItsOwnWrites(t *testing.T) {
	c := smallSite(t)
	r := c.openSession("a", vda(64, 1))
	if err := fillUnits(t, r.disks, 0, 0, 64); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	must(t, r.disks.Reached(wire.Moment{Session: "a", Epoch: 1}))
}

func TestCopyThatFreesNothingStays(t *testing.T) {
	c, dirs := staleSite(t, "a", "b")
	must(t, errors.Join(os.Truncate(dirs[0]+"/vda.raw", 0), os.Truncate(dirs[0]+"/vda.raw", 1<<20)))
	must(t, c.makeSpace(c.nextHello(), "", map[storage.FileSystem]uint64{storage.FileSystemOf(dirs[0]): 1}))
	wantExists(t, true, dirs[0])
	wantExists(t, false, dirs[1])
}

func TestSeedThatDoesNotFitIsRefused(t *testing.T) {
	c := smallSite(t)
	t.Cleanup(c.close)
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced}, core.Command{Kind: core.Seed, Backup: "h2"})
	in := &receiver{host: c.Host, hello: wire.Hello{Seed: true, Domain: "g1", UUID: "u", Generation: c.guest().Generation, Disks: vda(64, 64)}}
	seed := &incomingSeed{done: make(chan struct{})}
	defer close(seed.done)
	if err := in.writeSeed("h3", seed); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}
