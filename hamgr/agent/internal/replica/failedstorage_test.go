package replica

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/diskhealth"
)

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

func TestWriteErrorFailsTheStorage(t *testing.T) {
	for cause, want := range map[error]error{unix.EIO: diskhealth.ErrFailed, unix.ENOSPC: nil} {
		c, r := protectedSite(t)
		r.disks.Fail(cause)
		r.startFailureReport()
		if got := c.node.Storage.Failed(r.diskDir()); !errors.Is(got, want) {
			t.Errorf("after %v: got %v, want %v", cause, got, want)
		}
	}
}

func TestWriteErrorOfAPooledReplicaDoesNotBlameDiskDir(t *testing.T) {
	c, _ := pooledSite(t)
	if got := c.protectWith(4).onlyPlace(); got != "" {
		t.Errorf("got the directory %q to blame, want none", got)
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
