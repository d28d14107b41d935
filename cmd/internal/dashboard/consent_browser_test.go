package dashboard_test

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// twoHosts has web1 in restart mode on h1.
func twoHosts() *cluster {
	c := newCluster(2)
	c.protect("web1", "h1", "h2", func(p *core.Protection) { p.Mode = core.ModeRestart })
	return c
}

func consentsToADrain(t *testing.T, open opener) {
	c := twoHosts()
	x := open(c, desk, "#host/h2")
	x.click("#drain")
	x.untilText("dialog .progress", "web1 will run without a replica")
	x.click("#do")
	x.untilText("dialog .progress", "h2 is drained")
	c.do(func() {
		if c.consent == nil || c.consent.For("web1") != (core.Harm{Sync: true, NoReplica: true}) ||
			c.consent.For("other").NoReplica {
			t.Errorf("got the consent %+v, want only web1 to lose its replica", c.consent)
		}
	})
}

func promisesOnlyTheCopiesOfThePlan(t *testing.T, open opener) {
	for _, k := range []struct {
		hosts   int
		replica bool
		want    string
	}{
		{3, true, "old stays off, and has only one up-to-date copy until its replica on h"},
		{2, true, "old stays off, and will have no up-to-date replica."},
		{2, false, "old stays off, and will have no up-to-date replica."},
	} {
		c := newCluster(k.hosts).upgraded()
		c.protect("old", "h1", "h2")
		c.change("old", stopBesideReplica)
		if !k.replica {
			c.change("old", func(p *core.Protection) { p.Spare = core.Spare{} })
		}
		x := open(c, desk, "#host/h1")
		x.click("#drain")
		x.untilText("dialog .progress", k.want)
		if k.hosts == 2 {
			x.untilText("dialog .harmful", k.want)
		}
		x.click("#do")
		x.untilText(".subject .state", "drain")
		c.do(func() {
			if got := c.consent.For("old"); got != (core.Harm{Sync: true}) {
				t.Errorf("%+v: got the consent %+v, want none to a missing replica", k, got)
			}
		})
	}
}

func acceptsARisk(_ *testing.T, open opener) {
	x := open(withUnprotected("appliance"), phone, "#guest/appliance")
	x.click("#protect")
	x.untilText("dialog .harmful:first-child", "Needs your consent: it loses time install the agent Accept this risk")
	x.until("only the risk is marked", `document.querySelectorAll('dialog .harmful, dialog .shape.warn').length === 2`)
	x.until("the choices fit", `((d) => d.scrollWidth <= d.clientWidth)(document.querySelector('dialog'))`)
	x.click("#accept-clock")
	x.click("#do")
	x.untilText("dialog .progress", "appliance is protected")
	x.click("#close")
	x.untilText("main", "Accepted risks clock")
}

func seesBrokenRules(_ *testing.T, open opener) {
	c := newCluster(3)
	c.protect("web1", "h1", "h2", func(p *core.Protection) { p.Prefer = "h1" })
	x := open(c, desk, "#guest/web1")
	x.click("#move")
	x.untilText("dialog .progress", "web1: it will leave its preferred host h1.")
}

func movesWithoutAPlan(t *testing.T, open opener) {
	c := twoHosts()
	c.noPlan = true
	x := open(c, desk, "#guest/web1")
	x.expected = "/v1/plan"
	x.click("#move")
	x.untilText("dialog .progress", "A guest waits if it would be rebooted")
	x.click("#do")
	x.untilText("dialog .progress", "web1 is running on h2")
	c.do(func() {
		if c.consent == nil || c.consent.For("web1") != (core.Harm{Sync: true}) {
			t.Errorf("got the consent %+v, want only a sync", c.consent)
		}
	})
}
