package replica

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
)

// A power cut right after a resync's first commit leaves the stale replica, intact and in the new generation's directory.
// If a failover was decided just before, it must not pass for the replica with every acknowledged write.
func TestFailoverDoesNotBootTheCopyBeforeALostResync(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))

	s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1})
	c.apply(core.Command{Kind: core.Synced}, core.Command{Kind: core.FailOver}) // the commit never reaches the device
	c.reboot(s)

	c.wantStates(core.CopyOutdated)
	if booted, _ := c.loadCopy(c.guest()); booted != nil {
		booted.disks.Close()
		t.Errorf("got a boot from session %q, want none without an operator's order", booted.hello.Session)
	}
}
