package replica

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestRestoredGuestBecomesPersistent(t *testing.T) {
	c := newCluster(t, true)
	c.protect()
	c.decide(core.FailOver)
	check.Receive(t, c.processes()[0].settled, "the guest is defined")
}
