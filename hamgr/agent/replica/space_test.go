package replica

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// smallSite returns a site whose disk_dir has 57 units of space beyond the host's reserve.
func smallSite(t *testing.T) *site {
	check.NeedRoot(t)
	dir := t.TempDir()
	must(t, unix.Mount("none", dir, "tmpfs", 0, "size=15m"))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return emptySite(t, core.ModeRestart, dir)
}

// unit is the unit of all sizes and offsets in these tests, in bytes.
const unit = 256 << 10

func vda(size, allocated uint64) []wire.Disk {
	return []wire.Disk{{Target: "vda", Size: size * unit, Allocated: allocated * unit, GrowsEmpty: true}}
}

func fillUnits(t *testing.T, d *storage.Disks, epoch, first, end uint64) error {
	t.Helper()
	for at := first; at < end; at++ {
		near, far := check.Pipe()
		w := wire.DiskWrite{Offset: at * unit, Length: unit, Data: bytes.Repeat([]byte{1}, unit)}
		go wire.NewSender(far).Disk(t.Context(), epoch, []wire.DiskWrite{w})
		f, err := wire.NewReceiver(near).Next()
		must(t, errors.Join(err, near.Close()))
		if err := d.Add(epoch, f.Payload); err != nil {
			return err
		}
	}
	return nil
}

// openSeed opens a seed of another guest than g1, which is protected on h3.
func (c *site) openSeed(name string, disks []wire.Disk) (*storage.Disks, error) {
	p := core.Protection{Order: core.Order{Domain: name, UUID: name, Disks: true}}
	p.Owner = core.Owner{Primary: "h1", Backup: "h3", Phase: core.Protected, Generation: 2, DisksSince: 1}
	p.Seed.Host, p.OutputFenced = "h2", true
	c.put(p)
	d, _, err := c.openCopy(wire.Hello{Seed: true, Domain: name, UUID: name, Generation: 2, Session: "s", Disks: disks})
	if d != nil {
		c.t.Cleanup(func() { d.Close() })
	}
	return d, err
}

// leaveSeed leaves a complete, closed seed of another guest than g1, and returns the path of its image.
func (c *site) leaveSeed(name string, size uint64) string {
	c.t.Helper()
	d, err := c.openSeed(name, vda(size, size))
	must(c.t, err)
	must(c.t, errors.Join(fillUnits(c.t, d, 0, 0, size), d.Reached(wire.Moment{Session: "s", Epoch: 7}), d.Close()))
	return d.Path(0)
}

// seedFromH3 protects g1 on h3, and lets that host send a complete seed.
func (c *site) seedFromH3(session string, disks []wire.Disk) {
	c.t.Helper()
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced},
		core.Command{Kind: core.Seed, Backup: "h2"})
	c.round()
	d, _, err := c.openCopy(wire.Hello{
		Seed: true, Domain: "g1", UUID: "u", Generation: c.guest().Generation, Session: session, Disks: disks,
	})
	must(c.t, err)
	defer d.Close()
	must(c.t, errors.Join(fillUnits(c.t, d, 0, 0, 30), d.Reached(wire.Moment{Session: session, Epoch: 7})))
}

// openSession makes h2 the backup host of g1, and opens its disks.
func (c *site) openSession(session string, disks []wire.Disk, known ...wire.Moment) *replica {
	c.t.Helper()
	c.apply(core.Command{Kind: core.Assign, Backup: "h2"})
	r := newReplica(c.Host, wire.Hello{
		Domain: "g1", UUID: "u", Generation: c.guest().Generation, Session: session, Known: known, Boot: true, Disks: disks,
	})
	must(c.t, r.openDisks())
	c.t.Cleanup(func() { r.disks.Close() })
	must(c.t, r.prepareDisks())
	c.work.Wait()
	return r
}

// protectWith returns a replica of g1 that has some units of data.
func (c *site) protectWith(size uint64) *replica {
	c.t.Helper()
	r := c.openSession("a", vda(64, size))
	must(c.t, fillUnits(c.t, r.disks, 0, 0, size))
	write(c.t, r)
	c.commit(r)
	return r
}

func (c *site) endSession(r *replica) {
	c.t.Helper()
	c.apply(core.Command{Kind: core.GoSolo})
	must(c.t, r.release(nil))
}

func wantExists(t *testing.T, want bool, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := os.Stat(path); (err == nil) != want {
			t.Errorf("got %v for %s, want it to exist: %v", err, path, want)
		}
	}
}

// A drain starts the seeds of all its guests at once. Each of them fits alone.
func TestSeedsLeaveSpaceForReplicas(t *testing.T) {
	c := smallSite(t)
	r := c.protectWith(1)
	first, err := c.openSeed("g2", vda(32, 30))
	must(t, err)
	if _, err := c.openSeed("g3", vda(32, 30)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v for the second seed, want ENOSPC", err)
	}
	_, err = c.openSeed("g4", vda(32, 20)) // The refused seed has left no promise.
	must(t, err)
	c.slots["g2"] = &slot{state: seeding}
	must(t, errors.Join(fillUnits(t, first, 0, 0, 30), fillUnits(t, r.disks, 2, 0, 10)))
	must(t, first.Check())
	r.disks.Expect(2, 10)
	must(t, errors.Join(r.disks.Commit(2), fillUnits(t, r.disks, 3, 10, 30)))
	if err := first.Check(); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v for the seed, want it evicted", err)
	}
}

func TestClosedCopiesOfOtherGuestsGoByRank(t *testing.T) {
	c := smallSite(t)
	awaited, seed, leftover := c.leaveSeed("g2", 14), c.leaveSeed("g3", 14), c.leaveSeed("g4", 14)
	c.Edit("g2", func(p *core.Protection) { p.Keeper = "h2" })
	c.Edit("g4", func(p *core.Protection) { p.Seed = core.SeedState{} })

	if _, err := c.openSeed("g5", vda(32, 32)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v for a seed that fits only in place of another one, want ENOSPC", err)
	}
	wantExists(t, false, leftover)
	wantExists(t, true, seed, awaited)

	r := c.openSession("a", vda(64, 50))
	wantExists(t, false, seed)
	wantExists(t, true, awaited)

	must(t, fillUnits(t, r.disks, 0, 0, 40))
	write(t, r)
	c.commit(r)
	must(t, fillUnits(t, r.disks, 2, 40, 45))
	wantExists(t, false, awaited)
}

// The cluster has forgotten both guests. Only a copy that never had a commit is known to hold nothing unique.
func TestCopiesOfUnknownGuestsAreDeletedOnlyWithoutACommit(t *testing.T) {
	c := smallSite(t)
	committed, unfinished := c.leaveSeed("g2", 14), c.leaveSeed("g3", 14)
	must(t, os.Truncate(filepath.Join(filepath.Dir(unfinished), "replica"), 0))
	c.forget("g2")
	c.forget("g3")
	c.openSession("a", vda(64, 50))
	wantExists(t, false, unfinished)
	wantExists(t, true, committed)
}

func TestStaleReplicaOfAnotherGuestStays(t *testing.T) {
	c := smallSite(t)
	r := c.protectWith(30)
	c.endSession(r)
	d, _, err := c.openCopy(wire.Hello{Domain: "g2", UUID: "g2", Generation: 2, Disks: vda(32, 30)})
	must(t, err)
	defer d.Close()
	if err := fillUnits(t, d, 0, 0, 30); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	c.wantStates(core.CopyOutdated)
}

// The guest has failed over from h2 to h1, and h2 becomes its backup host.
func TestDeletedPrimaryCopyIsWithdrawn(t *testing.T) {
	c := smallSite(t)
	dir := c.failOverHere(c.protectWith(30))
	c.failOverToH1()
	c.openSession("b", vda(64, 30))
	wantExists(t, false, dir)
	c.wantEvent(core.SpareGone, "to make space")
}

// The unfinished copy cannot be continued, because the disk has shrunk. Deleting it makes enough space.
func TestUnfinishedCopyIsDeletedFirst(t *testing.T) {
	c := smallSite(t)
	c.endSession(c.protectWith(22))
	r := c.openSession("b", vda(64, 22))
	must(t, fillUnits(t, r.disks, 0, 0, 20))
	must(t, r.disks.Reached(wire.Moment{Session: "b", Epoch: 1})) // Close then keeps it on so small a file system.
	c.endSession(r)
	c.wantStates(core.CopyOutdated, core.CopyInconsistent)

	c.openSession("c", vda(32, 22))
	c.wantStates(core.CopyOutdated, core.CopyInconsistent)
	wantExists(t, false, r.diskDir())
	if c.guest().Spare.Node != "h2" {
		t.Error("the stale replica was withdrawn")
	}
}

func TestStaleReplicaIsDeletedOnlyIfThatHelps(t *testing.T) {
	for allocated, want := range map[uint64]bool{20: true, 40: false, 60: true} {
		c := smallSite(t)
		r := c.protectWith(30)
		c.endSession(r)
		c.openSession("b", vda(64, allocated))
		wantExists(t, want, r.diskDir())
		if got := c.guest().Spare; (got.Node == "h2") != want {
			t.Errorf("got the stale replica %+v beside a copy of %d units, want it on h2 = %t", got, allocated, want)
		}
	}
}

// release records that the guest has run on this host without the cluster knowing.
func (c *site) release() {
	c.node.Releases = node.NewReleases(c.node.DataDir)
	must(c.t, c.node.Releases.Add("u"))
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
				t.Errorf("got the commands %+v with %d copies left, want commands only if none is left", told, test.left)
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
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced},
		core.Command{Kind: core.Seed, Backup: "h2"})
	in := &receiver{host: c.Host, hello: wire.Hello{
		Seed: true, Domain: "g1", UUID: "u", Generation: c.guest().Generation, Disks: vda(64, 64),
	}}
	seed := &incomingSeed{done: make(chan struct{})}
	defer close(seed.done)
	if err := in.writeSeed("h3", seed); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}

func TestPoolThatIsPassedOverIsLogged(t *testing.T) {
	const warning = `disk=vda cause="/pool has no space`
	for name, test := range map[string]struct {
		inPool      int64
		wantWarning bool
	}{
		"the disk fits into its pool": {inPool: 20},
		"it fits only into disk_dir":  {inPool: 19, wantWarning: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := staleSite(t)
			s := newSketch(20, test.inPool)
			s.preferred = func() storage.Pools { return storage.Pools{"vda": "/pool/g1" + storage.PoolSuffix} }
			if got := c.loggedDuring(func() { c.placeNewCopy(&s.plan) }); strings.Contains(got, warning) != test.wantWarning {
				t.Errorf("got the log %q, want %q in it: %t", got, warning, test.wantWarning)
			}
		})
	}
}
