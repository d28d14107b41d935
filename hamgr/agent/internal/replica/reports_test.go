package replica

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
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
	in := &incomingSeed{conn: conn, done: make(chan struct{})}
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
