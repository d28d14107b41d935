package replica

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/health/diskhealth"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// A merge continues after the connection has ended, and can still fail.
func TestFailureWithoutAConnectionIsReported(t *testing.T) {
	c := newCluster(t, true)
	c.protect()
	c.hangUp()
	c.awaitState(waiting)
	_ = c.replicas()["g1"].disks.Fail(unix.EIO)
	check.Until(t, "the replica is given up", func() bool { return c.guest().Phase == core.Solo })
	c.wantEvent(core.GoSolo, unix.EIO.Error())
}

// The disks of a seed that has failed are closed before its sender is told why.
func TestFailedSeedKeepsItsConnectionForTheRefusal(t *testing.T) {
	c := newCluster(t, true)
	conn, _ := check.Pipe()
	in := &incomingSeed{interrupt: func() { conn.Close() }, done: make(chan struct{})}
	must(t, c.call(t.Context(), "g1", check.Patience, func(s *slot) error {
		s.seed = in
		s.become(seeding, nil)
		return nil
	}))
	close(in.done)
	c.awaitState(empty)
	if err := conn.SetDeadline(time.Time{}); err != nil {
		t.Errorf("got %v, want an open connection", err)
	}
}

func TestOnlyThePrimaryReportsAboutARestoredGuest(t *testing.T) {
	c, s := newSite(t)
	before := len(c.State().Events)
	s.reportAsPrimary("a write was lost", core.Trouble)
	c.work.Wait()
	if events := c.State().Events[before:]; len(events) > 0 {
		t.Errorf("got events %+v from the backup host, want none", events)
	}
}

func TestFailedReplicaIsGivenUpAndReplaced(t *testing.T) {
	c, s := newSite(t)
	c.wantStates(core.CopyUpToDate)
	c.loseWrite(s)
	s.flushDisks() // returns when the replica has failed
	c.work.Wait()
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "" {
		t.Fatalf("got phase %s and stale replica %+v, want solo and none", p.Phase, p.Spare)
	}
	c.wantEvent(core.GoSolo, "no space left on device")
	must(t, s.release(nil))
	c.wantStates(core.CopyFailed)

	s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1})
	if s.resync != protocol.ResyncChecksum {
		t.Errorf("got a %s resync, want checksums", s.resync)
	}
	c.commit(s)
	c.work.Wait()
	c.wantStates(core.CopyFailed, core.CopyUpToDate) // the old copy stays until the new one is flushed
	c.flush(s)
	c.wantStates(core.CopyUpToDate)
}

// TestFailureSurvivesARemount has a file system that stops and is mounted again, without a reboot of the host.
func TestFailureSurvivesARemount(t *testing.T) {
	c, s := newSite(t)
	c.node.Storage = nil // No worker runs here that would see the disk recover.
	must(t, c.volume.CutPower())
	s.flushDisks()
	must(t, s.release(nil))
	c.work.Wait()
	must(t, c.volume.PowerOn())
	c.wantStates(core.CopyFailed)
	if s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1}); s.resync != protocol.ResyncChecksum {
		t.Errorf("got a %s resync, want checksums", s.resync)
	}
}

func TestFailureAfterAnUnmountSurvivesARemount(t *testing.T) {
	v, pool := volume.ForTest(t, 64<<20), t.TempDir()
	c := emptySite(t, core.ModeRestart, v.Dir())
	c.Place = placeIn(pool)
	r := c.protectWith(4)
	c.flush(r)
	must(t, errors.Join(v.Sync(), os.Rename(pool, pool+".away")))
	if !r.startFailureReport() {
		t.Fatal("got no report of the unmount")
	}
	c.work.Wait()

	must(t, v.CutPower())
	_ = r.disks.Fail(unix.EIO)
	must(t, r.release(nil))
	must(t, errors.Join(v.PowerOn(), os.Rename(pool+".away", pool)))
	c.wantStates(core.CopyFailed)
}

func TestFailureAfterTheStreamIsReported(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	c.loseWrite(s)
	must(t, s.release(nil))
	c.work.Wait()
	c.wantEvent(core.Trouble, "no space left on device")
	c.wantEvent(core.SpareGone, "no space left on device")
}

func TestUnreportedFailureIsFoundLater(t *testing.T) {
	c, s := newSite(t)
	c.loseWrite(s)
	must(t, s.disks.Close()) // the process ends
	c.apply(core.Command{Kind: core.GoSolo}, core.Command{Kind: core.MarkLost})
	c.round()
	c.round()
	if spare := c.guest().Spare; spare.Node != "" {
		t.Errorf("got stale replica %+v, want none", spare)
	}
}

// The guest is idle, so no commit notices that the file has gone.
func TestReplicaWithADeletedImageIsReplaced(t *testing.T) {
	c, s := newSite(t)
	must(t, os.Remove(s.disks.Path(0)))
	c.wantStates(core.CopyFailed)
	s.flushDisks() // returns when the replica has failed
	c.work.Wait()
	c.wantEvent(core.GoSolo, "vda.raw was deleted")
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "" {
		t.Fatalf("got phase %s and stale replica %+v, want solo and none", p.Phase, p.Spare)
	}
	must(t, s.release(nil))
	s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1})
	c.commit(s)
	c.flush(s)
	c.wantStates(core.CopyUpToDate)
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
