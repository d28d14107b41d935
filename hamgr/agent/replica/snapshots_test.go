package replica

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/health/diskhealth"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// protectedSite returns a site whose replica of session a protects the guest.
func protectedSite(t *testing.T) (*site, *replica) {
	c, _ := staleSite(t)
	r := c.connect("a", 1<<20)
	c.commit(r)
	enlist(r)
	t.Cleanup(func() {
		c.stop()
		c.snapshots.Close() // A snapshot that closes writes to the directory, which is removed next.
	})
	return c, r
}

// offSite returns a site with the disks of a guest that has shut down.
func offSite(t *testing.T) *site {
	c, r := protectedSite(t)
	must(t, r.release(nil))
	delete(c.slots, "g1")
	c.edit(func(p *core.Protection) { p.Phase = core.Off })
	return c
}

// wantSnapshot checks whether a snapshot can be read, and that it then has the writes of session a.
func (c *site) wantSnapshot(s apiv1.Snapshot, readable bool) {
	c.t.Helper()
	data, err := c.ReadSnapshot(c.t.Context(), s.ID, apiv1.SnapshotRead{Blocks: []uint64{0}})
	if (err == nil) != readable || readable && !strings.Contains(string(data), "aaaa") {
		c.t.Errorf("got %.8q and %v, want readable = %t", data, err, readable)
	}
}

// openFiles returns the number of descriptors that refer to disk_dir.
func (c *site) openFiles() (count int) {
	descriptors, _ := filepath.Glob("/proc/self/fd/*") // The pattern is valid.
	for _, fd := range descriptors {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, c.node.DiskDir+"/") {
			count++
		}
	}
	return count
}

func TestSnapshotOfARunningGuest(t *testing.T) {
	c, _ := protectedSite(t)
	s, err := c.Snapshot(c.guest())
	if must(t, err); s.Consistency != apiv1.CrashConsistent || len(s.Disks) != 1 {
		t.Errorf("got %+v, want a crash-consistent snapshot of one disk", s)
	}
	if !c.Stats()["g1"].ReplicaInUse || c.hasSnapshotOf("g2") {
		t.Errorf("got %+v, want only the replica of g1 to be in use", c.Stats())
	}
	c.endSnapshotsOf("g1") // Commits save the blocks of this snapshot.
	c.wantSnapshot(s, true)
	_, err = c.ReadSnapshot(t.Context(), s.ID, apiv1.SnapshotRead{End: true})
	must(t, err)
	c.wantSnapshot(s, false)
}

func TestSnapshotOfAGuestThatIsOffEndsBeforeItsDisksChange(t *testing.T) {
	for name, use := range map[string]func(*site) error{
		"a new session": func(c *site) error {
			d, _, err := c.openCopy(wire.Hello{Domain: "g1", UUID: "u", Generation: 9})
			return errors.Join(err, d.Close())
		},
		"a boot": func(c *site) error { return c.moveStale(c.guest(), c.node.Disks().CopyDir(g1, 8)) },
		"a flattening": func(c *site) error {
			_, _, _ = c.openToFlatten(c.guest(), nil) // It refuses this copy, which has no overlays.
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := offSite(t)
			s, err := c.Snapshot(c.guest())
			if must(t, err); s.Consistency != apiv1.WasOff || len(s.Disks) != 1 {
				t.Errorf("got %+v, want one disk of a guest that was off", s)
			}
			c.endSnapshotsOf("g2")
			c.wantSnapshot(s, true)
			must(t, use(c))
			c.wantSnapshot(s, false)
		})
	}
}

func TestRefusedSnapshotLeavesNothingOpen(t *testing.T) {
	for name, refuse := range map[string]func(*site){
		"the daemon stops": func(c *site) { c.snapshots.Close() },
		"its image is truncated": func(c *site) {
			must(t, os.Truncate(c.node.Disks().CopyDir(g1, c.guest().Generation)+"/vda.raw", 1))
		},
		"the guest has run from it": func(c *site) {
			dir := c.node.Disks().CopyDir(g1, c.guest().Generation)
			must(t, os.Rename(dir+"/replica", dir+"/replica.promoted"))
			c.edit(func(p *core.Protection) { p.Generation++ })
		},
	} {
		c := offSite(t)
		refuse(c)
		if _, err := c.Snapshot(c.guest()); err == nil {
			t.Errorf("%s: got a snapshot, want an error", name)
		}
		check.Until(t, "the files are closed", func() bool { return c.openFiles() == 0 })
	}
}

func TestFailedStorageIsNotBackedUp(t *testing.T) {
	running, _ := protectedSite(t)
	for _, c := range []*site{running, offSite(t)} {
		s, err := c.Snapshot(c.guest())
		must(t, err)
		c.node.Storage.NoteFailure(c.node.DiskDir, "worn out")
		c.wantSnapshot(s, false)

		c.endSnapshotsOf("g1")
		if _, err := c.Snapshot(c.guest()); !errors.Is(err, diskhealth.ErrFailed) {
			t.Errorf("%s: got %v, want %v", c.guest().Phase, err, diskhealth.ErrFailed)
		}
	}
}

func TestBackupAfterAFailedStart(t *testing.T) {
	for _, complete := range []bool{false, true} {
		c := offSite(t)
		c.edit(func(p *core.Protection) {
			p.Spare = core.Spare{Node: "h2", Complete: complete, CompleteAt: p.Generation + 1}
			p.Generation += 2
		})
		if _, err := c.Snapshot(c.guest()); (err == nil) != complete {
			t.Errorf("got %v, want success = %t", err, complete)
		}
	}
}

func TestOlderCopiesLackTheLastWrites(t *testing.T) {
	copies := make([]diskstore.Copy, 2)
	copies[0].Dir, copies[1].Dir = "older", "newest"
	var p core.Protection
	p.Generation, p.Spare.Complete = 3, true
	if hasLastWrites(p, copies[1], copies) {
		t.Error("got the last writes in an earlier generation, want that only after a failed start")
	}
	p.Spare.CompleteAt = 2
	if hasLastWrites(p, copies[0], copies) {
		t.Error("got the last writes in the older copy, want them only in the newest")
	}
}

func TestOnlyARunningGuestHasBitmaps(t *testing.T) {
	running, _ := protectedSite(t)
	for c, tracked := range map[*site]bool{running: true, offSite(t): false} {
		first, err := c.Snapshot(c.guest())
		must(t, err)
		second, err := c.Snapshot(c.guest())
		must(t, err)
		if (first.Bitmap != "") != tracked || strings.Join(second.EarlierBitmaps, ",") != first.Bitmap {
			t.Errorf("%s: got the bitmap %q, and then the earlier ones %q", c.guest().Phase, first.Bitmap, second.EarlierBitmaps)
		}
	}
}
