package replica

import (
	"testing"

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
