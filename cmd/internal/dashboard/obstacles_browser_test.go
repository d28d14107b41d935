package dashboard_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// actions lists the buttons of a guest or host. Those that are disabled, and refer to a reason, have a minus sign.
const actions = `[...document.querySelectorAll('.orders button')].map((b) =>
	(b.disabled && document.getElementById(b.getAttribute('aria-describedby')) ? '-' : '') + b.id).join(' ')`

// seesPossibleActions changes the status of a cluster in which web1 runs on h1, and has its replica on h2.
func seesPossibleActions(_ *testing.T, open opener) {
	type edit = func(*apiv1.Status)
	type edits = []edit
	host := func(i int, change func(*apiv1.NodeStatus)) edit {
		return func(s *apiv1.Status) { change(&s.Nodes[i-1]) }
	}
	state := func(i int, name string) edit { return host(i, func(n *apiv1.NodeStatus) { n.State = name }) }
	guest := func(change func(*apiv1.ProtectionStatus)) edit {
		return func(s *apiv1.Status) { change(&s.Protections[0]) }
	}
	phase := func(phase core.Phase) edit { return guest(func(p *apiv1.ProtectionStatus) { p.Phase = phase }) }
	waits := func(code core.WaitCode) edit { return guest(func(p *apiv1.ProtectionStatus) { p.Wait.Code = code }) }
	spare := func(s core.Spare) edit { return guest(func(p *apiv1.ProtectionStatus) { p.Spare = s }) }
	var (
		h1Down, h2Down = state(1, "silent"), state(2, "silent")
		off, lost      = phase(core.Off), phase(core.Lost)
		stale          = spare(core.Spare{Node: "h2"})
		complete       = spare(core.Spare{Node: "h2", Complete: true})
		notBooted      = spare(core.Spare{Node: "h2", NotBooted: "a bridge is missing"})
		former         = guest(func(p *apiv1.ProtectionStatus) { p.Former = "h2" })
		diverged       = guest(func(p *apiv1.ProtectionStatus) { p.Diverged = []string{"h3"} })
		moving         = guest(func(p *apiv1.ProtectionStatus) { p.Moving = true })
		witness        = host(3, func(n *apiv1.NodeStatus) { n.Witness = true })
		drained        = host(3, func(n *apiv1.NodeStatus) { n.Drained = true })
		readOnly       = func(s *apiv1.Status) { s.ReadOnly = true }
		noLeader       = func(s *apiv1.Status) { s.Leader = "" }
	)
	const web1, all, none = "guest/web1", "move reboot stop unprotect", "-move -reboot -stop -unprotect"

	c := newCluster(3).upgraded()
	c.protect("web1", "h1", "h2")
	c.other = []apiv1.HostGuest{{Domain: "new", Node: "h1", Running: true}}
	x := open(c, desk, "")
	for i, k := range []struct {
		view         string
		edits        edits
		want, reason string
	}{
		{web1, nil, all, ""},
		{web1, edits{state(1, "unknown"), state(2, "unknown")}, all, ""},
		{web1, edits{state(1, "second-path")}, all, ""},
		{web1, edits{readOnly}, none, "You have read-only access."},
		{web1, edits{noLeader}, none, "until the cluster has a leader"},
		{web1, edits{h1Down, h2Down}, none, "hamgr unprotect --force web1"},
		{web1, edits{state(1, "process-down")}, none, "h1 is up, but its hamgr daemon is not running."},
		{web1, edits{h1Down, waits(core.WaitNotDeclaredDead)}, "-move -reboot -stop unprotect", "h1 is unreachable."},
		{web1, edits{h2Down}, "-move reboot stop unprotect", "web1 cannot move to its backup host: h2"},
		{web1, edits{state(2, "second-path")}, "-move reboot stop unprotect", "web1 cannot move to its backup host: h2"},
		{web1, edits{diverged}, "move reboot stop -unprotect", "choose a copy first"},
		{web1, edits{moving}, "-move -reboot -stop unprotect", "web1 is being moved"},
		{web1, edits{phase(core.Syncing)}, "-move reboot stop unprotect", "no committed checkpoint"},
		{web1, edits{phase(core.Solo), h1Down}, "-move -reboot -stop unprotect", "h1 is unreachable."},
		{web1, edits{phase(core.Recovering), stale, h1Down}, "-move -unprotect", "does not run on h1 yet"},
		{web1, edits{phase(core.Recovering), waits(core.WaitDependency), h1Down}, "start -unprotect", "all that is left of it"},
		{web1, edits{off, complete}, "start move unprotect", ""},
		{web1, edits{off, stale, h2Down}, "start -move unprotect", "web1 cannot move to h2"},
		{web1, edits{off, h1Down}, "-start -move unprotect", "its newest disks are on h1"},
		{web1, edits{off, h1Down, complete}, "start -move -unprotect", "the copy on h2 may be the only usable one"},
		{web1, edits{off, h1Down, stale}, "start -move -unprotect", ""},
		{web1, edits{off, h1Down, h2Down, complete}, "-start -move -unprotect", "h2 has the replica of web1"},
		{web1, edits{off, state(1, "process-down"), complete}, "-start -move -unprotect", "start hamgr on h1"},
		{web1, edits{lost}, "start unprotect", ""},
		{web1, edits{lost, former}, "-start unprotect", "h1 and h2 have not determined yet"},
		{web1, edits{lost, former, stale, h1Down}, "start unprotect", ""},
		{web1, edits{lost, state(1, "process-down"), stale}, "start -unprotect", ""},
		{web1, edits{lost, h1Down, h2Down, stale}, "-start -unprotect", "its newest copy is on h1"},
		{web1, edits{lost, notBooted}, "start -unprotect", ""},
		{web1, edits{lost, notBooted, h2Down}, "-start -unprotect", "h2 has the stale replica of web1"},
		{"guest/new", edits{h2Down}, "protect", ""},
		{"guest/new", edits{h1Down}, "-protect", "h1 is unreachable."},
		{"guest/new", edits{h2Down, witness}, "-protect", "No other host is in service"},
		{"guest/new", edits{h2Down, drained}, "-protect", "No other host is in service"},
		{"host/h1", edits{h1Down}, "drain", ""},
		{"host/h1", edits{readOnly}, "-drain", "read-only"},
		{"host/h3", edits{drained, noLeader}, "-undrain", "a leader"},
		{"host/h3", edits{witness}, "", ""},
		{"host/h3", edits{witness, drained}, "undrain", ""},
	} {
		name := fmt.Sprintf("case%d.", i) // The page shows this name once it has the new status.
		c.do(func() {
			c.edit = func(s *apiv1.Status) {
				s.Node = name
				for _, change := range k.edits {
					change(s)
				}
			}
		})
		x.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`location.hash = %q`, k.view)), chromedp.Reload())
		x.untilText("#asof", name)
		x.until(fmt.Sprintf("%s has the actions %q", name, k.want), fmt.Sprintf("%s === %q", actions, k.want))
		if k.reason != "" {
			x.untilText(".obstacle", k.reason)
		}
	}
}

func meetsALateObstacle(t *testing.T, open opener) {
	c := small()
	x := open(c, desk, "#guest/web1")
	x.click("#stop")
	x.untilText("dialog .will", "web1 will shut down on h1.")
	c.do(func() { c.dead["h1"] = true })
	x.click("#do")
	x.untilText("dialog", "h1 is unreachable.")
	if given := c.orders(); given != "" {
		t.Errorf("got the commands %q, want none", given)
	}
}

func meetsARefusedMove(_ *testing.T, open opener) {
	c := twoHosts()
	c.free = map[string]uint64{"h2": 0} // Only the plan takes this into account.
	x := open(c, desk, "#guest/web1")
	x.click("#move")
	x.untilText("dialog .progress", "web1 cannot move:")
	x.untilDisabled("do")
	x.lacks("dialog", "will move")
}
