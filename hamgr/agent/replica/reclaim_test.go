package replica

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

func TestWriterWaitsBrieflyForAnotherGuestsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all reclaims
		var work sync.WaitGroup
		defer work.Wait()
		want := func(guest string, takes, limit, waits time.Duration, again bool) {
			t.Helper()
			began := time.Now()
			got := all.try(&work, diskstore.Guest{Name: guest}, 1, began.Add(limit), func() bool {
				time.Sleep(takes)
				return guest == "quick"
			})
			if got != again || time.Since(began) != waits {
				t.Errorf("%s: got %t after %v, want %t after %v", guest, got, time.Since(began), again, waits)
			}
		}

		want("quick", time.Millisecond, time.Hour, time.Millisecond, true)
		want("empty", time.Millisecond, time.Hour, time.Millisecond, false)
		want("empty", time.Millisecond, time.Hour, time.Millisecond, false)
		want("slow", 3*time.Millisecond, time.Millisecond, time.Millisecond, false)
		want("slow", 0, time.Hour, 2*time.Millisecond, true)
		want("stalled", time.Hour, time.Hour, reclaimWait, false)
		want("stalled", 0, time.Hour, 0, false)
		if !all.pendingOn(1) || all.pendingOn(2) {
			t.Errorf("got pending = %t and %t, want it only for the first file system", all.pendingOn(1), all.pendingOn(2))
		}
		if time.Sleep(reclaimHope); all.pendingOn(1) {
			t.Errorf("got a pending deletion after %v, want none", reclaimHope)
		}
	})
}

// The closed seed of another guest has its second disk in a frozen pool.
func TestClosedCopyYieldsItsSpaceBesideAFrozenPool(t *testing.T) {
	c, pool := smallSite(t), volume.ForTest(t, 64<<20)
	c.Place = placeIn(pool.Dir())
	seed, err := c.openSeed("g2", []wire.Disk{{Target: "vdb", Size: 32 * unit}, {Target: "vda", Size: unit}})
	must(t, err)
	must(t, errors.Join(fillUnits(t, seed, 0, 0, 30), seed.Reached(wire.Moment{Session: "s", Epoch: 7}), seed.Close()))
	on := storage.FileSystemOf(c.node.DiskDir)
	copies, err := c.copiesOf(diskstore.Guest{Name: "g2", UUID: "g2"})
	must(t, err)

	defer pool.Freeze(t)()
	deleted := make(chan bool, 1)
	go func() { deleted <- c.deleteFrom(copies[0], on) }()
	if !check.Receive(t, deleted, "the deletion") || storage.Room(c.node.DiskDir) < 50*unit {
		t.Errorf("got %d free units, want those of the seed too", storage.Room(c.node.DiskDir)/unit)
	}
	wantExists(t, true, seed.Path(1))
}

func TestCopyInTwoPlacesIsKeptWhileItIsNeeded(t *testing.T) {
	for name, change := range map[string]func(*site){
		"the guest has been released": (*site).release,
		"the guest is not known":      func(c *site) { c.forget("g1") },
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := pooledSite(t)
			r := c.openSession("a", []wire.Disk{{Target: "vdb", Size: 8 * unit}, {Target: "vda", Size: unit}})
			write(t, r)
			c.commit(r)
			c.endSession(r)
			failCopy(t, r.diskDir())
			change(c)

			copies, err := c.copiesOf(g1)
			must(t, err)
			if c.deleteFrom(copies[0], storage.FileSystemOf(c.node.DiskDir)) {
				t.Error("got a deletion, want none")
			}
			wantExists(t, true, r.disks.Path(0))
		})
	}
}

// failCopy marks a closed copy as one that has lost writes.
func failCopy(t *testing.T, dir string) {
	must(t, os.WriteFile(filepath.Join(dir, "replica.failed"), nil, 0o600))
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
		"of an unprotected guest": {
			func(c *site, _ *request, _ string) { c.apply(core.Command{Kind: core.Unprotect}) }, false,
		},
		"of a released guest": {func(c *site, _ *request, _ string) { c.release() }, false},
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

func TestRanksOfOtherCopies(t *testing.T) {
	c, _ := staleSite(t)
	var keeper, seed core.Protection
	keeper.Keeper, seed.Seed.Host = "h2", "h2"
	for name, test := range map[string]struct {
		guest core.Protection
		open  bool
		want  storage.Priority
	}{
		"the keeper's":        {keeper, false, storage.PriorityResync},
		"a seed":              {seed, false, storage.PrioritySeed},
		"beside an open copy": {keeper, true, storage.PriorityNone},
		"without a role":      {core.Protection{}, false, storage.PriorityNone},
	} {
		if got := c.rankOf(test.guest, test.open); got != test.want {
			t.Errorf("%s: got the priority %d, want %d", name, got, test.want)
		}
	}
}

// beginReclaim registers a deletion that does not end by itself.
func (c *site) beginReclaim(g diskstore.Guest, began time.Time) {
	if c.reclaims.running == nil {
		c.reclaims.running = map[diskstore.Guest]*reclaim{}
	}
	c.reclaims.running[g] = &reclaim{began: began, done: make(chan struct{})}
}

func TestReclaimsOfSeveralGuestsRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all reclaims
		var work sync.WaitGroup
		defer work.Wait()
		for i, guest := range []string{"g1", "g2"} {
			all.try(&work, diskstore.Guest{Name: guest}, storage.FileSystem(i), time.Now(), func() bool {
				time.Sleep(time.Hour)
				return false
			})
		}
		for on := range storage.FileSystem(2) {
			if !all.pendingOn(on) {
				t.Errorf("got no pending deletion on file system %d, want one", on)
			}
		}
	})
}

// Another writer has begun to delete a copy of g1, and its storage does not respond.
func TestWriterWaitsOnlyForTheDeletionsOfOtherGuests(t *testing.T) {
	for name, test := range map[string]struct {
		own      diskstore.Guest
		wantWait time.Duration
	}{
		"another guest's writer": {own: diskstore.Guest{Name: "g2", UUID: "g2"}, wantWait: reclaimWait},
		"the guest's own writer": {own: g1},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a")
			failCopy(t, dirs[0])
			open := map[diskstore.Guest]string{g1: dirs[0]}[test.own]
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				c.beginReclaim(g1, began)
				if c.deleteUnbootable(storage.FileSystemOf(dirs[0]), storage.PriorityReplica, test.own, open) {
					t.Error("got a deletion, want none")
				}
				if got := time.Since(began); got != test.wantWait {
					t.Errorf("got a wait of %v, want %v", got, test.wantWait)
				}
			})
		})
	}
}

// The deletion of each of three guests begins just when the writer has given up on the one before.
func TestNoDeletionBeginsAfterTheLimit(t *testing.T) {
	c, _ := staleSite(t)
	stalled := []string{"g2", "g3", "g4"}
	for _, name := range stalled {
		c.leaveSeed(name, 1)
	}
	last := c.leaveSeed("g5", 1)

	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		for i, name := range stalled {
			c.beginReclaim(diskstore.Guest{Name: name, UUID: name}, began.Add(time.Duration(i)*reclaimWait))
		}
		c.deleteUnbootable(storage.FileSystemOf(last), storage.PriorityReplica, g1, "")
		if got := time.Since(began); got != reclaimLimit {
			t.Errorf("got a wait of %v, want %v", got, reclaimLimit)
		}
		c.work.Wait()
	})
	wantExists(t, true, last)
}

func TestFailedCopyInOnePoolIsDeletedWhole(t *testing.T) {
	for name, test := range map[string]struct {
		poolFailed, wantDeleted bool
	}{
		"a healthy pool": {wantDeleted: true},
		"a failed pool":  {poolFailed: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, pool := pooledSite(t)
			r := c.protectWith(1)
			c.endSession(r)
			failCopy(t, r.diskDir())
			if test.poolFailed {
				c.node.Storage.NoteFailure(pool, "worn out")
			}

			copies, err := c.copiesOf(g1)
			must(t, err)
			if got := c.deleteFrom(copies[0], storage.FileSystemOf(pool)); got != test.wantDeleted {
				t.Errorf("got deleted = %t, want %t", got, test.wantDeleted)
			}
			wantExists(t, !test.wantDeleted, r.diskDir())
		})
	}
}

func TestReasonForKeepingACopyInTwoPlacesIsLogged(t *testing.T) {
	c, _ := pooledSite(t)
	r := c.openSession("a", []wire.Disk{{Target: "vdb", Size: 8 * unit}, {Target: "vda", Size: unit}})
	write(t, r)
	c.commit(r)
	c.endSession(r)
	failCopy(t, r.diskDir())
	c.forget("g1")

	copies, err := c.copiesOf(g1)
	must(t, err)
	got := c.loggedDuring(func() { c.deleteFrom(copies[0], storage.FileSystemOf(c.node.DiskDir)) })
	if want := diskstore.ErrNeeded.Error(); !strings.Contains(got, want) {
		t.Errorf("got the log %q, want %q in it", got, want)
	}
}
