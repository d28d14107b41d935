package replica

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// protectedSite returns a site whose replica of session a protects the guest.
func protectedSite(t *testing.T) (*site, *replica) {
	c, _ := staleSite(t)
	r := c.connect("a", 1<<20)
	c.commit(r)
	enlist(r)
	t.Cleanup(c.stop)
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
			t.Errorf("%s: got a snapshot", name)
		}
		check.Until(t, "the files are closed", func() bool { return c.openFiles() == 0 })
	}
}

func TestChecksumsOfAReplicaThatIsNotReady(t *testing.T) {
	c, r := protectedSite(t)
	q := apiv1.ChecksumRequest{Generation: r.hello.Generation, Count: 1}
	_, err := c.Checksums(t.Context(), "g1", apiv1.ChecksumRequest{Generation: q.Generation, End: true}) // None has begun.
	must(t, errors.Join(err, r.disks.KeepOlder(nil)))
	if _, err := c.Checksums(t.Context(), "g1", q); !isConflict(err) {
		t.Errorf("got %v during a merge, want a conflict, after which the primary tries again", err)
	}
	must(t, os.Remove(r.disks.Path(0)))
	if _, err := c.Checksums(t.Context(), "g1", q); err == nil || isConflict(err) {
		t.Errorf("got %v from a failed replica, want a final error", err)
	}
}

func isConflict(err error) bool {
	e, ok := errors.AsType[*apiv1.Error](err)
	return ok && e.Code == apiv1.CodeConflict
}

func TestConcurrentRequestsShareAView(t *testing.T) {
	c, r := protectedSite(t)
	first, err := r.openView("key")
	must(t, err)
	open := c.openFiles()
	if second, err := r.openView("key"); second != first || err != nil || c.openFiles() != open {
		t.Errorf("got %p (%v) and %d open files, want %p and %d", second, err, c.openFiles(), first, open)
	}
	first.Stop()
	c.views.Close()
	if _, err := r.openView("key"); !errors.Is(err, jobs.ErrClosed) {
		t.Errorf("got %v, want %v", err, jobs.ErrClosed)
	}
}

func TestVerificationThatIsOpenCanFailTheReplica(t *testing.T) {
	c, r := protectedSite(t)
	for _, damaged := range []bool{false, true} {
		_, err := c.Checksums(t.Context(), "g1", apiv1.ChecksumRequest{Generation: r.hello.Generation, Count: 1, Damaged: damaged})
		if must(t, err); errors.Is(r.disks.Check(), errRepairLost) != damaged {
			t.Errorf("got %v after a request with damaged = %t", r.disks.Check(), damaged)
		}
	}
}
