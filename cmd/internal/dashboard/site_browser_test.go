package dashboard_test

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func seesSiteOptions(_ *testing.T, open opener) {
	c := small()
	c.protect("shop", "h1", "h2", func(p *core.Protection) { p.After, p.Prefer = []string{"db1", "cache"}, "h3" })
	rehearse := func(kind core.Kind, cause string) {
		c.do(func() {
			c.must(core.Command{
				Kind: kind, Domain: "shop", Generation: c.state.Protections["shop"].Generation,
				Backup: "h2", Cause: cause,
			})
		})
	}
	x := open(c, desk, "#guest/shop")
	x.untilText("main", "h3 (run hamgr balance to move it back)")
	x.untilText("main", "db1, cache")
	rehearse(core.RehearsalPassed, "")
	x.untilText("main", "passed at")
	x.untilText(".events", "The replica of shop on h2 passed its rehearsal.")
	rehearse(core.RehearsalFailed, "it failed its rehearsal on h2: its probe got no answer")
	x.untilText(".events", "The replica of shop on h2 failed its rehearsal.")
	open(c, desk, "").untilText("h1", "shop is degraded: it failed its rehearsal on h2: its probe got no answer")
}

func seesShortage(_ *testing.T, open opener) {
	c := newCluster(3)
	c.protect("web1", "h1", "h2")
	c.free = map[string]uint64{"h1": 8 * gib, "h2": 8 * gib, "h3": gib}
	open(c, desk, "").untilText("h1",
		"after a failure of h1, no host would have memory for a new replica of web1 (2048 MiB)")
}
