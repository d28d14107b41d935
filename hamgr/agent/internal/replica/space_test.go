package replica

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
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
	p.Seed.Host = "h2"
	c.lock.Lock()
	c.state.Protections[name] = p
	c.lock.Unlock()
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

// The guest has moved, and the last pass took longer than lastPassWait. Only the bitmap of the handover exists.
func TestSeedWithoutLastPassIsContinued(t *testing.T) {
	c := smallSite(t)
	c.seedFromH3("a", vda(32, 30))
	c.apply(core.Command{Kind: core.FailOver}, core.Command{Kind: core.Restored})
	if r := c.openSession("b", vda(32, 30), wire.HandoverOf("a")); r.resync != protocol.ResyncResume {
		t.Errorf("got a %s resync, want a comparison in place", r.resync)
	}
	c.wantStates(core.CopyInconsistent)
}

// A change of the disks interrupts the seed of a drain. There is no space for two seeds.
func TestSeedReplacesTheEarlierOne(t *testing.T) {
	for name, disks := range map[string][]wire.Disk{
		"grown":    vda(40, 30),
		"attached": append(vda(32, 30), wire.Disk{Target: "vdb", Size: unit}),
	} {
		t.Run(name, func(t *testing.T) {
			c := smallSite(t)
			must(t, c.Propose(t.Context(), core.Command{Kind: core.Drain, Node: &core.Node{Name: "h1"}}))
			c.seedFromH3("a", vda(32, 30))
			c.apply(core.Command{Kind: core.GoSolo})
			c.seedFromH3("b", disks)
			c.wantStates(core.CopyInconsistent)
		})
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
	g2, g4 := c.state.Protections["g2"], c.state.Protections["g4"]
	g2.Keeper, g4.Seed = "h2", core.SeedState{}
	c.state.Protections["g2"], c.state.Protections["g4"] = g2, g4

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
	delete(c.state.Protections, "g2")
	delete(c.state.Protections, "g3")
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
			t.Errorf("got the stale replica %+v beside a copy of %d units", got, allocated)
		}
	}
}

func TestSessionEndsTheSeed(t *testing.T) {
	c := newCluster(t, true)
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced},
		core.Command{Kind: core.Seed, Backup: "h2"})
	near, far := check.Pipe()
	defer near.Close()
	hello, ended := c.hello, make(chan struct{})
	hello.Seed, hello.Generation = true, c.guest().Generation
	go func() {
		defer close(ended)
		in := &receiver{host: c.Host, conn: far, wire: wire.NewReceiver(far)}
		in.hello, _ = in.wire.Hello()
		in.receiveSeed("h3")
	}()
	sender := wire.NewSender(near)
	_, err := sender.Hello(t.Context(), hello)
	must(t, err)
	c.decide(core.GoSolo)
	c.protect()
	check.Within(t, check.Patience/4, ended, "the seed has ended") // Its own timeout is longer.
	c.checkpoint()
	c.decide(core.GoSolo)
	check.Until(t, "all copies are closed", func() bool { return c.openFiles() == 0 })
}
