package dashboard_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// This file has the scenarios in which an operator could be misled about the state of the cluster, or about the effect
// of an action.

// run executes a script for its effect.
func (x *tab) run(script string) {
	x.Helper()
	x.do(chromedp.Evaluate[chromedp.Void](script))
}

// choose sets a field, as a user would.
func (x *tab) choose(id, value string) {
	x.Helper()
	x.run(fmt.Sprintf(`((e) => {
		e.value = %q;
		for (const type of ['input', 'change']) e.dispatchEvent(new Event(type));
	})(document.getElementById(%q))`, value, id))
}

// lacks fails if an element contains a text now.
func (x *tab) lacks(selector, text string) {
	x.Helper()
	if got := ask[string](x, fmt.Sprintf(`document.querySelector(%q).textContent`, selector)); strings.Contains(got, text) {
		x.Errorf("%s says %q, which should not contain %q", selector, got, text)
	}
}

func (x *tab) untilDisabled(id string) {
	x.Helper()
	x.until(id+" is disabled", fmt.Sprintf(`document.getElementById(%q)?.disabled === true`, id))
}

func countsAGuestCutOffFromItsReplica(_ *testing.T, open opener) {
	c := withoutLeader()
	c.change("cache", func(p *core.Protection) { p.Backup = "h2" })
	x := open(c, desk, "")
	x.untilText("h1", "4 guests may be down")
	x.untilText(".rows li", "cache may be down (cut off from its replica)")
	x.lacks(".rows", "running")
	x.lacks(".rows", " ms")
}

func cannotDrainTheLastHosts(_ *testing.T, open opener) {
	c := newCluster(3)
	c.protect("web1", "h3", "h1")
	c.fail("h1")
	c.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: "h2"}})
	x := open(c, desk, "#host/h3")
	x.click("#drain")
	x.untilText("dialog .progress", "Nothing can leave h3 now. web1 stays on h3")
	x.lacks("dialog", "will move")
}

// The API offers the drain of a host that is down, which marks its absence as intended.
func drainsADeadHost(_ *testing.T, open opener) {
	c := newCluster(3).upgraded()
	c.protect("old", "h3", "h2")
	c.change("old", stopBesideReplica).dead["h3"] = true
	x := open(c, desk, "#host/h3")
	x.click("#drain")
	x.untilText("dialog .progress", "old stays on h3: old is off, and h3 is down")
	x.until("the drain is offered", `document.querySelector('#do:enabled') !== null`)
	x.click("#do")
	x.untilText(".subject .state", "unreachable, drain")
}

func tellsDrainingFromDrained(_ *testing.T, open opener) {
	c := small()
	c.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: "h1", NoSeed: true}})
	c.edit = func(s *apiv1.Status) { s.Nodes[0].Stays = []string{"h2 has no memory for db1"} }
	x := open(c, desk, "")
	x.untilText(".host", "h1 draining")
	x.click(`.hostname a[href="#host/h1"]`)
	x.untilText(".subject .state", "draining")
	x.untilText("#attention", "web1 is waiting to move")
	x.untilText("#attention", "h2 has no memory for db1")
	c.do(func() { c.edit = nil; c.settle() })
	x.untilText(".subject .state", "drained")
}

func findsOldEventsOfAGuest(_ *testing.T, open opener) {
	c := small()
	for range 600 {
		c.state.Index++
		c.state.Events = append(c.state.Events, core.Event{
			Index: c.state.Index, Time: c.now, Kind: core.Trouble, Domain: "web2", Node: "h3",
		})
	}
	x := open(c, desk, "#guest/web1")
	x.untilText(".events", "web1 is protected, with its replica on h2.")
	x.lacks(".events", "web2")
	x.run(`location.hash = 'host/h2'`)
	x.untilText(".events", "hamgr started on h2.")
}

func keepsTheUnprotectedGuestOfADeadHost(_ *testing.T, open opener) {
	c := small()
	c.other = []apiv1.HostGuest{{Domain: "build", Node: "h2", Running: true}}
	x := open(c, desk, "")
	x.untilText(".rows li", "build unprotected")
	c.do(func() { c.dead["h2"] = true; c.settle() })
	x.untilText(".rows li:first-child", "build may be down (unprotected)")
}

// A node remembers only the guests that it has listed itself, and an operator often opens the dashboard after the alarm.
func knowsThatGuestsOfADeadHostAreUnknown(_ *testing.T, open opener) {
	c := small()
	c.dead["h2"] = true
	x := open(c.settle(), desk, "")
	x.untilText("#picture", "The unprotected guests of h2 are unknown")
	x.run(`location.hash = 'host/h2'`)
	x.untilText(".card", "No known guests The unprotected guests of h2 are unknown")
	x.run(`location.hash = 'host/h1'`)
	x.untilText("h1", "h1")
	x.lacks("main", "are unknown")
}

func cancelsAnIgnoredRequest(t *testing.T, open opener) {
	c := small()
	c.ignoresACPI = true
	x := open(c, desk, "#guest/web1")
	x.click("#reboot")
	x.click("#do")
	x.untilText("dialog .progress", "web1 was asked to reboot.")
	if ask[bool](x, `document.querySelector('dialog .shape.good') !== null`) {
		t.Error("the dialog reports a success")
	}
	x.click("dialog .withdraw")
	x.untilText("dialog .progress", "The request was abandoned: cancelled by alice")
	x.click("#close")

	x.click("#stop")
	x.click("#do")
	x.untilText("dialog .progress", "web1 was asked to shut down.")
	c.do(func() { c.must(c.abandonPower("web1", "cancelled by bob")) })
	x.untilText("dialog .progress", "cancelled by bob")
	x.click("#close")

	x.click("#stop")
	x.click("#do")
	x.untilText("dialog .progress", "web1 was asked to shut down.")
	x.click("#close")
	x.untilText(".facts", "It was asked to stop at")
	x.click("#cancel")
	x.click("#do")
	x.untilText("dialog .progress", "The request is no longer pending.")
	x.until("nothing is pending", `document.getElementById('cancel') === null`)
}

func seesFaultyParts(_ *testing.T, open opener) {
	for kind, text := range map[core.PartKind]string{
		core.StoragePart: "storage failed", core.NetworkPart: "guest network failed",
	} {
		c := small()
		c.state.Parts = map[string][]core.PartRecord{"h2": {{Part: core.Part{
			Kind: kind, Name: "part", Device: "dev0", Health: core.HealthFailed, Cause: "it broke",
		}}}}
		x := open(c, desk, "")
		x.untilText(".host:not(.good)", "h2 "+text)
		x.click(`.hostname a[href="#host/h2"]`)
		x.untilText("#attention", "it broke")
	}
}

func checksTheChosenMode(t *testing.T, open opener) {
	c := small()
	c.other = []apiv1.HostGuest{{Domain: "gpu", Node: "h2", MemoryBytes: gib, Running: true}}
	x := open(c, desk, "#guest/gpu")
	x.click("#protect")
	x.untilText("dialog .progress", "it uses a device of its host")
	x.untilDisabled("do")
	x.choose("mode", "restart")
	x.untilText("dialog .progress", "All checks passed.")
	x.untilText("dialog .will", "it will reboot there")
	x.lacks("dialog", "latency")
	x.click("#do")
	x.untilText("dialog .progress", "gpu is protected")
	c.do(func() {
		if mode := c.state.Protections["gpu"].Mode; mode != core.ModeRestart {
			t.Errorf("got the mode %q, want restart", mode)
		}
	})
}

// A restored guest takes each omitted option from its backup, so the dialog must check and request all that it shows.
func requestsTheOptionsThatItShows(t *testing.T, open opener) {
	type request = apiv1.ProtectRequest
	saved := request{Mode: core.ModeRestart, Backup: "h3", Overlay: true, Unbuffered: []string{"bfd"}}
	for _, k := range []struct {
		saved  *request
		choose map[string]string
		want   request
	}{
		{nil, nil, request{Mode: core.Buffer}},
		{&saved, nil, request{Mode: core.ModeRestart, Backup: "h3", Overlay: true}},
		{&saved, map[string]string{"mode": "buffer", "backup": "", "overlay": ""}, request{Mode: core.Buffer}},
		{&request{Mode: core.Checkpoint, Backup: "gone"}, nil, request{Mode: core.Checkpoint}},
		{&request{Mode: "unheard-of"}, nil, request{Mode: core.Buffer}},
	} {
		c := small().upgraded()
		c.other, c.restored = []apiv1.HostGuest{{Domain: "shop", Node: "h2", MemoryBytes: gib, Running: true}}, k.saved
		x := open(c, desk, "#guest/shop")
		x.click("#protect")
		x.untilText("dialog .progress", "guest agent")
		for id, value := range k.choose {
			x.choose(id, value)
			x.untilText("dialog .progress", "guest agent")
		}
		if k.saved != nil {
			x.untilText("dialog .progress", "It was restored.")
		}
		shown := ask[string](x, `[...document.querySelectorAll('dialog select')].map((e) => e.value).join()`)
		x.click("#do")
		x.untilText("dialog .progress", "shop is protected")
		if k.saved == &saved {
			x.untilText("dialog .progress", "shop keeps the other options from its backup. It sends bfd without waiting")
		}

		want := k.want
		want.Domain, want.Explicit = "shop", []string{"mode", "backup", "overlay"}
		wantShown := fmt.Sprint(want.Mode, ",", want.Backup, ",", map[bool]string{true: "yes"}[want.Overlay])
		c.do(func() {
			if shown != wantShown || !reflect.DeepEqual(c.requested, want) {
				t.Errorf("got the fields %q and the request %+v, want %+v", shown, c.requested, want)
			}
			q := c.lastCheck
			if q.Get("mode") != string(want.Mode) || q.Has("overlay") != want.Overlay || q.Get("explicit") != "mode,backup,overlay" {
				t.Errorf("got the check %v, want one for %+v", q, want)
			}
		})
	}
}

func warnsOfLostWrites(_ *testing.T, open opener) {
	c := small().change("web1", lose).change("web1", func(p *core.Protection) { p.Former = "h2" })
	c.dead["h1"] = true
	x := open(c, desk, "#guest/web1")
	x.click("#unprotect")
	x.untilText("dialog .will strong", "writes")
}

func renewsTheForecast(_ *testing.T, open opener) {
	c := newCluster(3)
	c.protect("web1", "h1", "h2")
	x := open(c, desk, "#guest/web1")
	x.untilText(".fates", "protected again on h3")
	c.do(func() { c.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: "h3"}}) })
	x.until("the forecast does without h3",
		`document.querySelector('.fates')?.textContent.includes('protected again on h3') === false`)
}

func keepsTheLostConnectionInSight(_ *testing.T, open opener) {
	c := many()
	x := open(c, desk, "")
	x.expected = "Failed to load resource"
	x.run(`scrollTo(0, 3000)`)
	c.do(func() { c.away = true })
	c.hangUp()
	x.until("the title has changed", `document.title.startsWith('Cluster unreachable')`)
	x.until("the banner is on top", `scrollY > 1000 && document.elementFromPoint(200, 10).closest('#lost') !== null`)
	c.do(func() { c.away = false })
	x.until("the title is back", `!document.title.includes('unreachable')`)
}

func filtersByCondition(_ *testing.T, open opener) {
	c := site("h%d", 3, 30).change("prod-web-0000", func(p *core.Protection) { p.Degraded = "vda is full" })
	c.other = []apiv1.HostGuest{{Domain: "build", Node: "h2", Running: true}}
	x := open(c, desk, "")
	x.untilText(".found", "31 guests")
	x.choose("find", "protected")
	x.untilText(".found", "30 of 31")
	x.choose("find", "unprotected")
	x.until("one guest is found", `document.querySelector('.found').textContent === '1 of 31'`)

	c.do(func() { c.dead["h3"] = true })
	x.choose("find", "degraded")
	x.untilText(".rows li", "0000 protected (at risk)")
	x.until("one guest is found", `document.querySelector('.found').textContent === '1 of 31'`)
}

func undrainsAnUnreachableHost(_ *testing.T, open opener) {
	c := newCluster(3)
	c.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: "h3"}})
	c.dead["h3"] = true
	x := open(c, desk, "#host/h3")
	x.click("#undrain")
	x.click("#do")
	x.untilText("dialog .progress", "h3 is no longer drained. h3 is unreachable")
	x.untilText(".events", "h3 is no longer drained.")
	x.lacks("body", "back in service")
}

// dropsALateAnswer asks for two dialogs in a row, and delays the plan of the first until the second is shown.
func dropsALateAnswer(t *testing.T, open opener) {
	c := small()
	slow := c.delay(t, "/v1/plan")
	slow.hold()
	x := open(c, desk, "#guest/web1")
	x.click("#move")
	check.Receive(t, slow.asked, "the request for a plan")
	// A click that was made before the first dialog appeared takes effect now.
	x.run(`window.plans = 0;
		const json = Response.prototype.json;
		Response.prototype.json = function () {
			return json.call(this).finally(() => this.url.endsWith('/v1/plan') && setTimeout(() => window.plans++));
		};
		document.getElementById('stop').click()`)
	x.untilText("dialog h2", "Stop web1")
	slow.release()
	x.until("the plan has arrived", `window.plans > 0`)
	x.lacks("dialog", "Move")
}

func advisesNothingThatNeedsALeader(_ *testing.T, open opener) {
	s := newFixture(func(s *fixture, _ *core.Protection) {
		s.dead["h2"], s.dead["h3"] = true, true
		s.stale = &apiv1.Stale{Reason: "no leader: start h2 or h3", Needed: 1}
	})
	c := small()
	c.real = s.api()
	x := open(c, desk, "")
	x.expected = "Failed to load resource" // some requests need a leader
	x.untilText(".verdict", "start h2 or h3")
	x.lacks("main", "manager auto")
}

func omitsTheWaitForAClient(_ *testing.T, open opener) {
	c := oneHostDown()
	const total = `document.querySelector('.total').textContent`
	x := open(c, desk, "#guest/web1")
	x.untilText(".steps", "packets delivered")
	want := ask[string](x, total)
	c.do(func() { c.firstReply = time.Minute })
	x.do(chromedp.Reload())
	x.untilText(".steps", "first reply")
	if got := ask[string](x, total); got != want || got == "Total: 0.0 ms" {
		x.Errorf("got %q with a late client, and %q without", got, want)
	}
}

func tellsScreenReadersTheCondition(_ *testing.T, open opener) {
	c := small().change("web1", lose).change("web2", func(p *core.Protection) { p.Phase, p.Backup = core.Off, "" })
	for guest, want := range map[string]string{"web1": "Down on", "web2": "Off on", "db1": "Running on"} {
		open(c, desk, "#guest/"+guest).untilText(".guest .unseen", want)
	}
}

func stopBesideReplica(p *core.Protection) {
	p.Phase, p.Spare, p.Backup = core.Off, core.Spare{Node: p.Backup, Complete: true}, ""
}

func withStoppedGuest() *cluster {
	c := newCluster(3).upgraded()
	c.protect("web1", "h1", "h2")
	return c.change("web1", stopBesideReplica)
}

func seesTheReplicaOfAStoppedGuest(_ *testing.T, open opener) {
	x := open(withStoppedGuest(), desk, "#guest/web1")
	x.click("#unprotect")
	x.untilText("dialog .will", "Its replica on h2 will be deleted.")
	x.click("#close")
	x.untilText(".one .heads", "h2")
	x.untilText(".one .replica", "disks")
	x.run(`location.hash = 'host/h2'`)
	x.untilText(".card", "1 replica web1 off")
	x.run(`location.hash = ''`)
	x.untilText(".rows .unseen", "Off on \u2068h1\u2069, replica on \u2068h2")
}

func movesAStoppedGuest(t *testing.T, open opener) {
	c := withStoppedGuest()
	c.slowCopies = true
	x := open(c, desk, "#guest/web1")
	x.lacks("main", "Statistics")
	x.click("#move")
	x.untilText("dialog .will", "web1 will move from h1 to h2. It stays off")
	x.untilText("dialog .progress", "has only one up-to-date copy until its replica on h1 is complete.")
	x.click("#do")
	x.untilText("dialog .progress", "web1 is now on h2. web1 has only one up-to-date copy until the copy to h1 is complete")
	x.until("no success is reported", `document.querySelector('dialog .shape.good') === null`)
	c.do(func() { c.slowCopies = false })
	x.untilText("dialog .progress", "web1 is off, with a complete replica on h1.")
	x.untilText(".events", "The stopped guest web1 moved from h1 to h2.")
	if given := c.orders(); given != "POST /v1/protections/web1/move" {
		t.Errorf("got the requests %q, want a move that does not start the guest", given)
	}
}

func reportsTheFailedCopyOfAStoppedGuest(_ *testing.T, open opener) {
	c := withStoppedGuest()
	c.slowCopies = true
	x := open(c, desk, "#guest/web1")
	x.confirm("#move")
	x.untilText("dialog .progress", "until the copy to h1 is complete")
	c.do(func() {
		generation := c.state.Protections["web1"].Generation
		c.must(core.Command{Kind: core.CopyOffFailed, Domain: "web1", Generation: generation, Cause: "no space"})
	})
	x.untilText("dialog .progress", "web1 has only one up-to-date copy: the copy to h1 has failed: no space")
}

// hurry makes a minute pass whenever the page reads its clock.
const hurry = `{ let now = Date.now(); Date.now = () => now += 60000; }`

func warnsOfAStoppedGuestThatGetsNoReplica(_ *testing.T, open opener) {
	c := newCluster(2).upgraded()
	c.protect("old", "h1", "h2")
	c.change("old", stopBesideReplica).change("old", func(p *core.Protection) { p.Spare.Complete = false })
	x := open(c, desk, "#host/h2")
	x.confirm("#drain")
	x.untilText("dialog .progress", "Waiting for new replicas: old.")
	x.run(hurry)
	x.untilText("dialog .progress", "Not protected now: old.")
}

func warnsOfAMovedGuestThatGetsNoReplica(_ *testing.T, open opener) {
	c := twoHosts()
	c.edit = func(s *apiv1.Status) {
		if p := &s.Protections[0]; p.Primary == "h2" {
			p.Phase, p.Backup = core.Solo, ""
		}
	}
	x := open(c, desk, "#guest/web1")
	x.confirm("#move")
	x.untilText("dialog .progress", "web1 is running on h2. Looking for a backup host…")
	x.run(hurry)
	x.untilText("dialog .progress", "web1 has no replica. Open the guest to see why.")
}

func seesTheOutageInEveryView(t *testing.T, open opener) {
	c := small()
	c.name = "h3"
	x := open(c, desk, "#hour")
	x.untilText("#slowest", "cache")
	x.lacks("main", "Cluster healthy")
	c.do(func() {
		c.change("cache", func(p *core.Protection) { p.Backup = "h2" })
		c.dead["h1"], c.dead["h2"], c.stale = true, true, &apiv1.Stale{Reason: "no leader: start h1 or h2"}
		c.noAlarms = true
	})
	x.untilText(".verdict", "4 guests may be down")
	x.untilText("#asof", "No leader; last known state")
	x.lacks("main", "Slowest guests")
	if now := ask[string](x, `document.querySelector('.chart b').textContent`); now != "–" {
		t.Errorf("got the present latency %q, want none", now)
	}

	const noForecast = "Not available while the cluster has no leader."
	for view, want := range map[string]string{
		"events": "The current alarms are unknown", "if-dead": noForecast, "guest/cache": noForecast,
		"host/h3": noForecast, "": noForecast,
	} {
		x.visit(view)
		x.untilText(".verdict", "4 guests may be down")
		x.untilText("main", want)
		x.lacks("main", "No active alarms")
		x.lacks("main", "median")
	}
}

// visit opens another view, and waits until it is drawn.
func (x *tab) visit(view string) {
	x.Helper()
	x.run(fmt.Sprintf(`location.hash = %q`, view))
	x.until("the view is drawn", `document.querySelector('.view').key === location.hash`)
}

func withUnprotectedGuests() *cluster {
	c := site("h%d", 5, 200)
	c.other = []apiv1.HostGuest{
		{Domain: "scratch", Node: "h2", Running: true}, {Domain: "test", Node: "h3", Running: true}, {Domain: "old", Node: "h3"},
	}
	return c
}

func countsUnprotectedGuests(_ *testing.T, open opener) {
	x := open(withUnprotectedGuests(), desk, "")
	x.untilText("h1", "Cluster healthy, with 2 unprotected guests")
	x.untilText(".headline", "would survive a host failure. scratch and test would not.")
	x.untilText(".counts", "200 protected 2 unprotected")
	x.untilText(".rows li:nth-child(2)", "scratch unprotected")
}

func dropsTheFilterWithItsBox(_ *testing.T, open opener) {
	c := site("h%d", 3, 25)
	x := open(c, screen{width: 1440, height: 2400}, "")
	x.choose("find", "cache")
	x.untilText(".found", "8 of 25")
	c.do(func() { c.must(core.Command{Kind: core.Unprotect, Domain: "prod-web-0000"}) })
	x.until("all guests are listed without a filter",
		`document.getElementById('find') === null && document.querySelectorAll('.rows .guest').length === 24`)
}

func withDegradedGuest() *cluster {
	c := small()
	c.protect("accounting-db", "h2", "h1", func(p *core.Protection) { p.Mode = core.ModeRestart })
	return c.change("accounting-db", func(p *core.Protection) { p.Degraded = "vda is full" })
}

func readsADegradedGuestOnPhone(t *testing.T, open opener) {
	x := open(withDegradedGuest(), phone, "")
	x.untilText(".rows li", "protected (degraded)")
	if n := ask[int](x, cutNames); n > 0 {
		t.Errorf("%d names are truncated", n)
	}
}

func waitsForTheForecast(t *testing.T, open opener) {
	for view, path := range map[string]string{"": "/v1/if-dead", "guest/web1": "/v1/protections/web1/explain"} {
		c := small()
		slow := c.delay(t, path)
		slow.hold()
		x := open(c, desk, "#"+view)
		x.untilText(".below, #forecast", "Loading…")
		slow.release()
		x.untilText(".fates", "h2")
	}
}

func withholdsAnOutdatedForecast(t *testing.T, open opener) {
	for _, view := range []string{"", "if-dead", "host/h1"} {
		c := small()
		slow := c.delay(t, "/v1/if-dead")
		x := open(c, desk, "#"+view)
		x.untilText(".death", "All protected guests would survive.")
		slow.hold()
		c.do(func() { c.fail("h2") })
		x.untilText(".death", "The cluster has changed. Updating…")
		x.lacks("main", "guests would survive")
		slow.release()
		x.untilText(".death", "would not survive.")
	}
}

// withSingleCopy has 30 guests, of which two are off. One of those has just stopped during its sync.
func withSingleCopy() *cluster {
	c := site("h%d", 5, 30).change("prod-postgres-0001", stopBesideReplica)
	return c.change("prod-web-0000", func(p *core.Protection) { p.Phase, p.Backup, p.Since = core.Off, "", time.Now() })
}

func warnsOfAStoppedGuestOnADeadHost(_ *testing.T, open opener) {
	c := withStoppedGuest()
	c.name, c.dead["h1"] = "h2", true
	x := open(c, desk, "")
	x.untilText(".rows .guest.warn", "web1 off (degraded)")
	x.untilText(".verdict", "web1 is off, and would not survive a failure of h2")
	x.visit("guest/web1")
	x.untilText(".facts", "its host h1 is unreachable")
	x.until("the age of the phase is not that of the fault", `document.querySelector('.subject .since') === null`)
}

func warnsOfAGuestThatStopsDuringItsSync(_ *testing.T, open opener) {
	x := open(withSingleCopy(), desk, "")
	x.untilText(".verdict.warn", "prod-web-0000 is off, and would not survive a failure of h1")
	x.untilText(".rows li:first-child", "off (degraded) 1")
	x.untilText(".rows li:nth-child(2)", "0000 off (degraded)")
}

func seesAnOrdinaryStart(_ *testing.T, open opener) {
	c := newCluster(3).upgraded()
	c.protect("web1", "h1", "h2")
	c.must(core.Command{Kind: core.ShutDown, Domain: "web1", Generation: c.state.Protections["web1"].Generation})
	c.edit = func(s *apiv1.Status) { s.Protections[0].Since = time.Now() } // It stays recent in a slow test.
	c.must(c.state.StartCommand(c.state.Protections["web1"], ""))
	x := open(c, desk, "")
	x.untilText(".verdict.busy", "web1 is starting")
	x.untilText(".rows .box", "starting")
	x.lacks(".rows", "down")
	c.do(func() { c.step() })
	x.untilText(".verdict.busy", "web1 has started, and has no replica yet")
}
