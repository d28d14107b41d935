package dashboard_test

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// oneHostDown returns a cluster whose guests have all failed over and are protected again, on its last two hosts.
func oneHostDown() *cluster {
	c := small()
	c.name, c.dead["h1"] = "h2", true
	return c.settle()
}

// withoutLeader returns a cluster that has lost two of its three managers.
func withoutLeader() *cluster {
	c := small()
	c.name, c.dead["h1"], c.dead["h2"] = "h3", true, true
	c.stale = &apiv1.Stale{Reason: "no leader: start h1 or h2"}
	return c
}

func seesStaleState(t *testing.T, open opener) {
	x := open(withoutLeader(), desk, "")
	x.untilText(".verdict", "no leader: start h1 or h2.")
	x.untilText(".headline", "Showing the last known state.")
	if green := ask[int](x, `document.querySelectorAll('.guest.good').length`); green != 0 {
		t.Errorf("got %d green guests, want 0", green)
	}
}

func mixedModes() *cluster {
	c := small()
	c.protect("mail", "h2", "h1", func(p *core.Protection) { p.Mode = core.ModeRestart })
	return c
}

func seesGuestsAtRisk(t *testing.T, open opener) {
	x := open(oneHostDown(), desk, "")
	x.untilText(".rows li", "web1 protected (at risk)")
	if green := ask[int](x, `document.querySelectorAll('.guest.good').length`); green != 0 {
		t.Errorf("got %d green guests, want 0", green)
	}
	x.click(`.rows a[href="#guest/web1"]`)
	x.untilText(".facts", "It would not survive a failure of h2")
	x.untilText(".facts", "Next step it needs attention: it is protected, but")
}

func seesModes(_ *testing.T, open opener) {
	x := open(mixedModes(), desk, "")
	x.untilText(".rows li", "restart mode: reboots")
	x.untilText(".rows li", "buffer mode")
}

func survivesItsHost(_ *testing.T, open opener) {
	c := small()
	c.standby = oneHostDown()
	x := open(c, desk, "")
	x.untilText("#asof", "via h1")
	c.do(func() { c.away = true })
	c.hangUp()
	x.untilText("#asof", "via h2")
	x.untilText("h1", "h1 is unreachable.")
	x.untilText(".events", "web1 is protected, with its replica on h3.")
}
