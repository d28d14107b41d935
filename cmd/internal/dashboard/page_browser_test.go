package dashboard_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func small() *cluster {
	c := newCluster(3)
	c.protect("web1", "h1", "h2")
	c.protect("web2", "h2", "h3")
	c.protect("db1", "h1", "h3")
	c.protect("cache", "h3", "h1")
	return c
}

// TestMain selects the browser's time zone before any goroutine can read the time.
func TestMain(m *testing.M) {
	time.Local = time.UTC
	m.Run()
}

// TestPage runs the dashboard's scenarios in one browser.
func TestPage(t *testing.T) {
	browser := chromium(t)
	if dir := os.Getenv("SHOTS"); dir != "" {
		t.Run("pictures", func(t *testing.T) { takePictures(browser, t, dir) })
	}

	for name, test := range map[string]func(*testing.T, opener){
		"hosts, guests and events":       seesCluster,
		"what is wrong, the worst first": saysWhatIsWrong,
		"names are never markup":         seesStrangeNames,
		"an order by keyboard alone":     movesByKeyboard,
		"an order that the API refuses":  isRefused,
		"stop and reboot":                stopsAndReboots,
		"a button moves during a click":  clicksAMovingButton,
		"the cluster has changed":        isAskedAgain,
		"protect, empty a host, use it":  protectsAndDrains,
		"a drain carries its consent":    consentsToADrain,
		"a risk is accepted":             acceptsARisk,
		"a move without a plan":          movesWithoutAPlan,
		"a plan names broken rules":      seesBrokenRules,
		"500 guests":                     seesMany,
		"the connection is lost":         losesConnection,
		"on a phone":                     readsOnPhone,
		"on a tablet":                    readsOnTablet,
		"by day and by night":            readsInBothColours,
		"the way back":                   goesBack,
		"the story of a failover":        readsStory,
		"times in the reader's zone":     readsLocalTimes,
		"every kind of event has words":  knowsAllKinds,
		"home, start order, rehearsal":   seesSiteOptions,
		"guests at risk are not green":   seesGuestsAtRisk,
		"the mode of each guest":         seesModes,
		"there is no leader":             seesStaleState,
		"its host dies":                  survivesItsHost,
		"no room for the next failure":   seesShortage,
		"an outage in a large site":      seesOutageOfASite,
		"an outage on a phone":           seesOutageOnPhone,
		"down guests of a small cluster": seesDownGuestsFirst,
		"a long plan fits its dialog":    drainsABusyHost,
		"start a guest":                  startsGuests,
		"start from a stale copy":        startsFromAStaleCopy,
		"the host returns in time":       acceptsTheLossAgain,
		"a new dialog forgets the old":   reopensADialog,
		"every alarm is listed":          seesEveryAlarm,
		"guests of a silent host":        seesGuestsOfASilentHost,
		"the slowest guests have names":  seesSlowestGuests,
		"only actions that can work":     seesPossibleActions,
		"an obstacle appears late":       meetsALateObstacle,
		"a plan rules a move out":        meetsARefusedMove,

		"cut off from its replica":    countsAGuestCutOffFromItsReplica,
		"a drain that moves nothing":  cannotDrainTheLastHosts,
		"draining is not drained":     tellsDrainingFromDrained,
		"old events of a guest":       findsOldEventsOfAGuest,
		"unprotected on a dead host":  keepsTheUnprotectedGuestOfADeadHost,
		"a guest ignores ACPI":        cancelsAnIgnoredRequest,
		"a host has a faulty part":    seesFaultyParts,
		"checks for the chosen mode":  checksTheChosenMode,
		"unprotecting loses writes":   warnsOfLostWrites,
		"the forecast is renewed":     renewsTheForecast,
		"a lost connection is seen":   keepsTheLostConnectionInSight,
		"the filter knows conditions": filtersByCondition,
		"undrain an unreachable host": undrainsAnUnreachableHost,
		"a late answer is dropped":    dropsALateAnswer,
		"advice without a leader":     advisesNothingThatNeedsALeader,
		"the total of a failover":     omitsTheWaitForAClient,
		"what screen readers hear":    tellsScreenReadersTheCondition,
		"move a stopped guest":        movesAStoppedGuest,
		"protect a restored guest":    requestsTheOptionsThatItShows,
		"replica of a stopped guest":  seesTheReplicaOfAStoppedGuest,
		"copies after a drain":        promisesOnlyTheCopiesOfThePlan,
		"drain a dead host":           drainsADeadHost,
		"unknown guests of a host":    knowsThatGuestsOfADeadHostAreUnknown,

		"closed: the order is sent":      sendsAConfirmedOrder,
		"closed: a refusal is shown":     showsALateRefusal,
		"closed: unseen harm":            asksAgainAboutUnseenHarm,
		"closed: failed checks":          reportsFailedChecks,
		"closed: the cluster changes":    reportsALateObstacle,
		"closed: another dialog is open": keepsAnOrderBehindAnotherDialog,
		"closed: many orders":            followsManyOrders,
		"closed: the result is unknown":  admitsAnUnknownResult,
		"which outcomes leave a notice":  keepsOnlyBadNews,
		"a stopped guest's copy fails":   reportsTheFailedCopyOfAStoppedGuest,
		"a stopped guest gets no copy":   warnsOfAStoppedGuestThatGetsNoReplica,
		"a stopped guest's host dies":    warnsOfAStoppedGuestOnADeadHost,
		"a guest stops during its sync":  warnsOfAGuestThatStopsDuringItsSync,
		"an ordinary start":              seesAnOrdinaryStart,
		"a moved guest gets no replica":  warnsOfAMovedGuestThatGetsNoReplica,
		"an outage in every view":        seesTheOutageInEveryView,
		"unprotected guests are counted": countsUnprotectedGuests,
		"the filter goes with its box":   dropsTheFilterWithItsBox,
		"a degraded guest on a phone":    readsADegradedGuestOnPhone,
		"the forecast is loading":        waitsForTheForecast,
		"the forecast is outdated":       withholdsAnOutdatedForecast,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, func(c *cluster, s screen, address string) *tab { return open(browser, t, c, s, address) })
		})
	}
}

type opener func(c *cluster, s screen, address string) *tab

func seesCluster(_ *testing.T, open opener) {
	c := small()
	x := open(c, desk, "")
	x.untilText("h1", "Cluster healthy")
	x.untilText(".events", "web1 is protected, with its replica on h2.")
	x.untilText(".rows li", "web1 protected")
	x.untilText(".chart", "Added latency")
	x.untilText(".chart .scale", "100 ms")
	c.do(func() { c.dead["h1"] = true; c.settle() })
	x.untilText("h1", "h1 is unreachable.")
	x.click(`nav a[href="#events"]`)
	x.untilText(".events", "web1 failed over from h1 to h2.")
	x.untilText(".events", "web1 is protected, with its replica on h3.")
	x.click(`a[href="#if-dead"]`)
	x.untilText(".death", "If h2 fails")
	x.untilText("#network-impact", "Guests continue")
}

func saysWhatIsWrong(_ *testing.T, open opener) {
	c := small()
	x := open(c, desk, "")
	x.untilText("h1", "Cluster healthy")
	about := func(kind core.Kind, domain, cause string) {
		c.do(func() {
			c.must(core.Command{
				Kind: kind, Domain: domain, Generation: c.state.Protections[domain].Generation, Cause: cause,
				Backup: c.state.Protections[domain].Backup, CannotEmit: true,
			})
		})
	}
	about(core.ProbeFailed, "web2", "http://10.0.0.5 does not answer")
	x.untilText("h1", "web2 is degraded: http://10.0.0.5 does not answer")
	about(core.GoSolo, "cache", "no room")
	x.untilText("h1", "cache is solo")
	about(core.MarkLost, "web1", "both of its hosts have lost their power")
	x.untilText("h1", "web1 is down (lost). web1 is lost")
	x.untilText(".findings", "cache is solo")
	c.do(func() { c.dead["h1"], c.dead["h2"], c.dead["h3"] = true, true, true })
	x.untilText(".verdict", "the cluster has no leader")
	x.untilText(".rows li", "web2 may be down (on an unreachable host)")
}

// strange lists names that a page could mistake for markup or code.
var strange = []string{
	`<img src=x onerror=alert(1)>`, `</title><script>alert(2)</script>`, `"'&lt;b>&amp;`, `javascript:alert(3)`,
	`a#guest/b?c%2Fd%`, `__proto__`,
	"\u202eניצול\u202c", strings.Repeat("long-", 40), " leading and trailing ", "ünïcödé 机器 🖥", "h1 is degraded: no",
}

func seesStrangeNames(_ *testing.T, open opener) {
	c := newCluster(3)
	for _, name := range strange {
		c.protect(name, "h1", "h2")
	}
	c.must(core.Command{
		Kind: core.Trouble, Domain: strange[0], Generation: c.state.Protections[strange[0]].Generation,
		Cause: "<b onclick=alert(4)>bold</b><script>alert(5)</script>",
	})
	x := open(c, desk, "")
	x.untilText(".events", "<b onclick=alert(4)>bold</b>")
	for _, name := range strange[:7] {
		x.do(chromedp.Evaluate[chromedp.Void](`location.hash = ''`))
		x.until("the guests are listed",
			`document.querySelectorAll('.rows .name').length === `+fmt.Sprint(len(strange)))
		x.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`[...document.querySelectorAll('.rows .name')].find((a) => a.textContent === %s).click()`, quoted(name))))
		x.until("the guest's page is there", fmt.Sprintf(`document.getElementById('title').textContent === %s && document.querySelector('.subject') !== null`, quoted(name)))
		x.untilText(".card", "h1: ")
	}
	for _, view := range []string{"", "events", "if-dead", "host/h1", "guest/nobody", "guest/%", "nothing/like/this"} {
		x.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`location.hash = %q`, view)))
		x.until("there is no markup from names", `document.querySelector('.view') !== null && document.querySelectorAll('img, b[onclick], main script, title ~ script:not([src])').length === 0`)
	}
}

func movesByKeyboard(t *testing.T, open opener) {
	c := small()
	x := open(c, desk, "")
	x.untilText(".rows li", "web1")
	x.tabTo("web1")
	x.do(chromedp.KeyEvent(kb.Enter))
	x.untilText("#move", "Move to h2…")
	x.tabTo("Move to h2…")
	x.do(chromedp.KeyEvent(kb.Enter))
	x.untilText("dialog[open] .will", "web1 will move from h1 to h2. No data or connections are lost.")
	x.untilText("dialog[open] .progress", "web1 will get a new replica on h1.")
	x.do(chromedp.KeyEvent(kb.Escape))
	x.until("Escape closes it, and the focus is back",
		`!document.querySelector('dialog[open]') && document.activeElement.id === 'move'`)
	if given := c.orders(); given != "" {
		t.Errorf("ordered before anybody said so: %s", given)
	}

	x.do(chromedp.KeyEvent(kb.Enter))
	x.untilText("dialog[open]", "Move guest")
	x.tabTo("Move guest")
	x.do(chromedp.KeyEvent(kb.Enter))
	x.untilText("dialog .progress", "web1 is running on h2. web1 is protected, with its replica on h1.")
	if given := c.orders(); given != "POST /v1/protections/web1/failover" {
		t.Errorf("got the commands %q, want one failover of web1", given)
	}

	x.do(chromedp.KeyEvent(kb.Enter)) // the close button has the focus
	x.until("it is closed", `!document.querySelector('dialog[open]')`)
	x.untilText(".events", "web1 moved from h1 to h2.")
}

func isRefused(_ *testing.T, open opener) {
	c := small()
	c.refuse = apiv1.Failure(apiv1.CodeForbidden, "ask an administrator for the role operator", "alice may only look")
	x := open(c, desk, "#guest/db1")
	x.expected = "403"
	x.click("#unprotect")
	x.untilText("dialog .will",
		"db1 will keep running on h1. Its replica on h3 will be deleted. It will stop if h1 fails.")
	x.click("#do")
	x.untilText("dialog .progress", "alice may only look ask an administrator for the role operator")
}

func stopsAndReboots(t *testing.T, open opener) {
	for action, result := range map[string]string{"reboot": "web1 has rebooted.", "stop": "web1 has shut down."} {
		c := small()
		x := open(c, desk, "#guest/web1")
		x.click("#" + action)
		x.untilText("dialog .will", "on h1.")
		x.click("#force")
		x.click("#do")
		x.untilText("dialog .progress", result)
		if given := c.orders(); !strings.Contains(given, "/web1/"+action) {
			t.Errorf("got the requests %q, want %s", given, action)
		}
	}
}

// isAskedAgain covers a plan that has changed since it was shown.
func isAskedAgain(t *testing.T, open opener) {
	c := small()
	x := open(c, desk, "#guest/web1")
	x.click("#move")
	x.untilText("dialog .will", "web1 will move from h1 to h2.")
	x.untilText("dialog .progress", "web1 will get a new replica on h1.")
	c.do(func() { c.dead["h1"] = true; c.settle() })
	x.click("#do")
	x.untilText("dialog", "Not sent. The cluster has changed. Review")
	x.untilText("dialog .will", "web1 will move from h2 to h3.")
	if given := c.orders(); given != "" {
		t.Errorf("got the commands %q, want none", given)
	}
}

func protectsAndDrains(t *testing.T, open opener) {
	c := small()
	c.other = []apiv1.HostGuest{{Domain: "new", Node: "h2", MemoryBytes: gib, Running: true}}
	x := open(c, desk, "#guest/new")
	x.click("#protect")
	x.untilText("dialog .will", "new will keep running on h2.")
	x.untilText("dialog .progress", "its guest agent does not answer install qemu-guest-agent in it")
	x.click("#do")
	x.untilText("dialog .progress", "new is protected, with its replica on h1.")
	x.click("#close")
	x.do(chromedp.Evaluate[chromedp.Void](`location.hash = 'host/h1'`))
	x.click("#drain")
	x.untilText("dialog .progress",
		"2 guests will move: db1 to h3, web1 to h2. 2 replicas will leave the host: cache, new.")
	x.untilText("dialog .progress", "db1 will get a new replica on h2.")
	x.click("#do")
	x.untilText("dialog .progress", "h1 is drained: no protected guests or replicas remain. Waiting for new replicas")
	c.do(func() { c.settle() })
	x.untilText("dialog .progress", "All affected guests are protected again.")
	x.click("#close")
	x.click("#undrain")
	x.click("#do")
	x.untilText("dialog .progress", "h1 is back in service.")
	want := "POST /v1/protections, POST /v1/nodes/h1/drain, POST /v1/nodes/h1/undrain"
	if given := c.orders(); given != want {
		t.Errorf("ordered: %s\nwant:    %s", given, want)
	}
}

// mostElements limits the size of a page with 500 guests. One element per guest would exceed it.
const mostElements = 1500

// many returns the same 500 guests every time. Tests can share the state, because it is never modified.
func many() *cluster {
	c := newCluster(10)
	c.state = manyGuests()
	return c
}

var manyGuests = sync.OnceValue(func() core.State {
	c := newCluster(10)
	for i := range 500 {
		name := fmt.Sprintf("%s-%03d", []string{"web", "db", "cache", "mail", "build"}[i%5], i)
		c.protect(name, fmt.Sprintf("h%d", i*7%10+1), fmt.Sprintf("h%d", (i*7+1+i/10%9)%10+1))
	}
	return c.state
})

func seesMany(t *testing.T, open opener) {
	x := open(many(), desk, "")
	x.untilText(".found", "500 guests")
	if n := ask[int](x, `document.querySelectorAll('*').length`); n > mostElements {
		t.Errorf("got %d elements, want at most %d", n, mostElements)
	}
	x.do(chromedp.Evaluate[chromedp.Void](`[...document.querySelectorAll('.rows .name')].at(-1).focus()`))
	x.until("there is a next guest for who goes through them by keyboard",
		`document.activeElement.closest('li').nextElementSibling !== null`)
	x.do(chromedp.Evaluate[chromedp.Void](`scrollTo(0, document.body.scrollHeight)`))
	x.untilText(".rows li", "web-495")
	x.until("the hosts' names stay in sight", `document.querySelector('.strip').getBoundingClientRect().top === 0 && getComputedStyle(document.querySelector('.strip')).display !== 'none'`)
	if n := ask[int](x, `document.querySelectorAll('*').length`); n > mostElements {
		t.Errorf("%d elements at the end", n)
	}
	x.do(chromedp.SendKeys(chromedp.CSS("#find"), "mail h3"))
	x.untilText(".found", "of 500")
	x.until("only what fits is listed", `[...document.querySelectorAll('.rows .guest')].every((li) => li.textContent.includes('mail') && li.textContent.includes('h3'))`)
	x.do(chromedp.Evaluate[chromedp.Void](`location.hash = 'if-dead'`))
	x.untilText(".death", "If h10 fails")
}

func losesConnection(_ *testing.T, open opener) {
	c := small()
	x := open(c, desk, "")
	x.expected = "Failed to load resource"
	x.untilText("h1", "Cluster healthy")
	c.do(func() { c.away = true })
	c.hangUp()
	x.untilText("#lost", "Connection lost at")
	x.untilText("h1", "Cluster unreachable")
	x.untilText(".headline", "Cluster healthy")
	x.until("the old picture stays, marked as old",
		`document.body.classList.contains('old') && document.querySelectorAll('.rows .guest').length === 4`)
	c.do(func() { c.away = false })
	x.until("it goes on",
		`document.getElementById('lost').textContent === '' && !document.body.classList.contains('old')`)
	if _, err := chromedp.Call(x.ctx, network.ClearBrowserCookies, cdp.Empty{}); err != nil {
		x.Fatal(err)
	}
	x.do(chromedp.Reload())
	x.untilText("#lost",
		"Cannot load the cluster status: the access key is missing or has expired; open http://127.0.0.1:")
}

// tooWide finds the elements that make a page scroll horizontally.
const tooWide = `(() => {
	const width = %d, wide = document.documentElement.scrollWidth;
	const out = [...document.querySelectorAll('body *')].filter((e) => e.getBoundingClientRect().right > width).map((e) => e.localName + '.' + e.className + ': ' + e.textContent.slice(0, 30));
	return wide > width ? wide + ' px, ' + out.join('; ') : '';
})()`

func readsOnPhone(t *testing.T, open opener) {
	const width = 360
	for _, c := range []*cluster{small(), many()} {
		x := open(c, screen{width: width, height: 800}, "")
		for _, view := range []string{"", "guest/" + c.sorted()[0].Domain, "host/h1", "events", "hour", "if-dead"} {
			x.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`location.hash = %q`, view)))
			x.until("the view is drawn", fmt.Sprintf(`document.querySelector('.view')?.className === %q`,
				"view of-"+strings.Split(cmp.Or(view, "all"), "/")[0]))
			if wide := ask[string](x, fmt.Sprintf(tooWide, width)); wide != "" {
				t.Errorf("%q is wider than %d px: %s", view, width, wide)
			}
		}
	}
}

// readsOnTablet covers ten hosts, which fit neither beside the guests' names nor below them.
func readsOnTablet(_ *testing.T, open opener) {
	x := open(many(), screen{width: 820, height: 1180}, "")
	x.until("each host's name can be read", `[...document.querySelectorAll('.hostname a')].filter((a) => a.getBoundingClientRect().width > 10 && a.scrollWidth <= a.clientWidth + 1).length === 10`)
}

// faint finds text with too little contrast. WCAG AA requires 4.5, or 3 for large text.
const faint = `(() => {
	const rgb = (text) => { const n = text.match(/[\d.]+/g).map(Number); return n.length < 4 ? [...n, 1] : n; };
	const light = (c) => c.slice(0, 3).map((v) => v / 255).map((v) => v <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4).reduce((sum, v, i) => sum + v * [.2126, .7152, .0722][i], 0);
	const behind = (e) => { for (; e; e = e.parentElement) { const c = rgb(getComputedStyle(e).backgroundColor); if (c[3] > .99) return c; } return [255, 255, 255, 1]; };
	const out = new Set();
	const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	for (let n; n = walker.nextNode();) {
		const e = n.parentElement, style = getComputedStyle(e);
		if (!n.data.trim() || !e.checkVisibility() || style.clipPath !== 'none') continue;
		const [a, b] = [light(rgb(style.color)), light(behind(e))];
		const contrast = (Math.max(a, b) + .05) / (Math.min(a, b) + .05);
		const large = parseFloat(style.fontSize) >= 24 || parseFloat(style.fontSize) >= 18.66 && style.fontWeight >= 700;
		if (contrast < (large ? 3 : 4.5)) out.add(contrast.toFixed(2) + ': ' + n.data.trim().slice(0, 40));
	}
	return [...out].join('\n');
})()`

func readsInBothColours(t *testing.T, open opener) {
	for _, dark := range []bool{false, true} {
		x := open(trouble(), screen{1440, 900, dark}, "")
		for _, view := range []string{"", "guest/web1", "host/h1", "events", "if-dead"} {
			x.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`location.hash = %q`, view)))
			x.until("the view is drawn",
				fmt.Sprintf(`location.hash.slice(1) === %q && document.getElementById('title') !== null`, view))
			if texts := ask[string](x, faint); texts != "" {
				t.Errorf("dark: %v, %q: hard to read:\n%s", dark, view, texts)
			}
		}
	}
}

func goesBack(_ *testing.T, open opener) {
	x := open(small(), desk, "#guest/web1")
	x.untilText("h1", "web1")
	x.click(`.hostname a[href="#host/h2"]`)
	x.until("the host's page has the focus",
		`document.activeElement.id === 'title' && document.activeElement.textContent === 'h2'`)
	x.do(chromedp.Evaluate[chromedp.Void](`history.back()`))
	x.until("the guest is back", `document.getElementById('title').textContent === 'web1'`)
	x.do(chromedp.KeyEvent(kb.Tab))
}

// readsLocalTimes covers hosts in another time zone, whose messages contain timestamps.
func readsLocalTimes(_ *testing.T, open opener) {
	c := small()
	c.must(core.Command{
		Kind: core.Trouble, Domain: "web1", Generation: c.state.Protections["web1"].Generation,
		Cause: "its disk is full since 2026-01-02T20:30:40Z",
	})
	x := open(c, desk, "#events")
	_, err := chromedp.Call(x.ctx, emulation.SetTimezoneOverride,
		emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"})
	if err != nil {
		x.Fatal(err)
	}
	x.do(chromedp.Reload())
	x.untilText(".cause", "2026, 02:00:40")
	x.untilText(".events time", c.now.In(time.FixedZone("", 19800)).Format("15:04:05"))
}

// readsStory checks that the copied text equals the output of hamgr trace.
func readsStory(t *testing.T, open opener) {
	c := small()
	c.do(func() { c.dead["h1"] = true; c.settle() })
	x := open(c, desk, "#guest/web1")
	x.untilText(".steps", "last heartbeat from h1 0.0 ms")
	x.untilText(".facts", "hamgr tune web1 would shorten its pauses from 10.6 to about 5 ms")
	api := httptest.NewServer(c)
	defer api.Close()
	var out strings.Builder
	a := &command.App{Out: &out, ErrOut: &out}
	if code := a.Run(t.Context(), a.Root(all.Commands), []string{"trace", "web1", "--url", api.URL}); code != 0 {
		t.Fatalf("got exit code %d, want 0: %s", code, out.String())
	}
	if text := ask[string](x, `document.querySelector('.failover pre').textContent`); text != out.String() {
		t.Errorf("the page has\n%s\nhamgr trace has\n%s", text, out.String())
	}
}

// unseen lists the kinds of command that create no event.
var unseen = []core.Kind{
	core.Ask, core.AutostartNoted, core.AutostartRestored, core.RunsAgain, core.EndedAgain, core.AlarmsTold,
	core.BackupClaimed, core.ManagersAuto, core.ManagersByHand, core.Resized, core.Ready, core.Freezing, core.Thawed,
	core.BypassClosed, core.BypassRestored, core.DaemonRestarting, core.ImagesRecorded,
}

// eventKinds returns the values of all constants of type core.Kind that leave an event.
func eventKinds(t *testing.T) (kinds []string) {
	paths, _ := filepath.Glob("../../../hamgr/core/*.go")
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok && len(v.Values) == 1 && fmt.Sprint(v.Type) == "Kind" {
				text, _ := strconv.Unquote(v.Values[0].(*ast.BasicLit).Value)
				if !slices.Contains(unseen, core.Kind(text)) {
					kinds = append(kinds, text)
				}
			}
			return true
		})
	}
	return kinds
}

func knowsAllKinds(t *testing.T, open opener) {
	x := open(small(), desk, "#events")
	kinds := eventKinds(t)
	x.do(chromedp.Evaluate[chromedp.Void](`import('/events.js').then((m) => { window.kinds = m.kinds; })`))
	x.until("the page says which kinds it knows", `window.kinds !== undefined`)
	known := ask[[]string](x, `window.kinds`)
	slices.Sort(kinds)
	slices.Sort(known)
	if !slices.Equal(kinds, known) || len(kinds) < 40 {
		t.Errorf("there are   %q\nit knows    %q", kinds, known)
	}
}

func quoted(text string) string {
	out, _ := json.Marshal(text)
	return string(out)
}

func trouble() *cluster {
	c := small()
	c.other = []apiv1.HostGuest{
		{Domain: "build", Node: "h2", MemoryBytes: 4 * gib, Running: true},
		{Domain: "old", Node: "h3", MemoryBytes: gib},
	}
	c.dead["h1"] = true
	for range 3 {
		c.step()
	}
	return c
}
