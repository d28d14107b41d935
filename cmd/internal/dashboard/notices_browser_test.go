package dashboard_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// This file has the scenarios in which a dialog is closed after its order was confirmed.

// gate delays the answers to some requests between hold and release.
type gate struct {
	asked chan struct{} // receives a value when a request is delayed
	until atomic.Pointer[chan struct{}]
}

func (g *gate) hold()    { g.until.Store(new(make(chan struct{}))) }
func (g *gate) release() { close(*g.until.Swap(nil)) }

// delay returns an open gate for the requests to a path. It must be called before the dashboard is opened.
func (c *cluster) delay(t *testing.T, path string) *gate {
	g := &gate{asked: make(chan struct{}, 100)}
	c.before = func(r *http.Request) {
		if until := g.until.Load(); until != nil && r.URL.Path == path {
			g.asked <- struct{}{}
			select {
			case <-*until:
			case <-t.Context().Done():
			}
		}
	}
	return g
}

// confirm opens the dialog of a button, waits for its checks, and confirms it.
func (x *tab) confirm(button string) {
	x.Helper()
	x.click(button)
	x.until("the checks are done", `document.querySelector('dialog[open]')?.innerText.includes('Checking') === false`)
	x.click("#do")
}

// confirmAndClose confirms a dialog and closes it, while the gate delays the page's checks.
func (x *tab) confirmAndClose(button string, g *gate) {
	x.Helper()
	x.click(button)
	x.until("the dialog is open", `document.querySelector('dialog[open]') !== null`)
	if g.until.Load() == nil {
		g.hold()
	}
	x.click("#do")
	x.untilText("dialog", "You can close this dialog.")
	x.do(chromedp.KeyEvent(kb.Escape))
	x.untilText(".notice", "Keep this page open")
}

const (
	objectsToLeaving = `!dispatchEvent(new Event('beforeunload', {cancelable: true}))`
	noNotices        = `!document.querySelector('dialog[open]') && document.querySelector('.notice') === null`
)

var forbidden = apiv1.Failure(apiv1.CodeForbidden, "ask an administrator", "alice may only look")

func withUnprotected(name string) *cluster {
	c := small()
	c.other = []apiv1.HostGuest{{Domain: name, Node: "h2", MemoryBytes: gib, Running: true}}
	return c
}

// dialogCase is one of the dialogs. Its checks wait for the answer from path.
type dialogCase struct{ view, button, path, request, result string }

var everyDialog = []dialogCase{
	{"guest/new", "protect", "/v1/check", "POST /v1/protections", "new is protected, with its replica on"},
	{"guest/web1", "move", "/v1/plan", "POST /v1/protections/web1/failover", "web1 is protected, with its replica on h1."},
	{"host/h4", "drain", "/v1/plan", "POST /v1/nodes/h4/drain", "h4 is drained"},
	{"host/h5", "undrain", "/v1/status", "POST /v1/nodes/h5/undrain", "h5 is back in service."},
	{"guest/web1", "stop", "/v1/status", "POST /v1/protections/web1/stop", "web1 has shut down."},
	{"guest/web1", "reboot", "/v1/status", "POST /v1/protections/web1/reboot", "web1 has rebooted."},
	{"guest/web1", "unprotect", "/v1/status", "DELETE /v1/protections/web1", "web1 is no longer protected."},
	{"guest/old", "start", "/v1/status", "POST /v1/protections/old/failover", "old is running on h1."},
	{"guest/deaf", "cancel", "/v1/status", "DELETE /v1/protections/deaf/power", "The request is no longer pending."},
}

// begin confirms and closes the dialog in a new cluster, whose checks go on when the gate is released.
func (k dialogCase) begin(t *testing.T, open opener) (*tab, *cluster, *gate) {
	c := newCluster(5).upgraded()
	c.other = []apiv1.HostGuest{{Domain: "new", Node: "h2", MemoryBytes: gib, Running: true}}
	c.must(core.Command{Kind: core.Drain, Node: &core.Node{Name: "h5"}})
	name := strings.TrimPrefix(k.view, "guest/")
	switch name {
	case "old":
		c.protect(name, "h1", "h2")
		c.change(name, stopBesideReplica)
	case "web1", "deaf":
		c.protect(name, "h1", "h2")
	}
	if name == "deaf" {
		c.change(name, func(p *core.Protection) { p.Power = core.Power{Time: c.now} })
	}

	slow := c.delay(t, k.path)
	if k.path != "/v1/status" { // No dialog opens without the status.
		slow.hold()
	}
	x := open(c, desk, "#"+k.view)
	x.confirmAndClose("#"+k.button, slow)
	return x, c, slow
}

func sendsAConfirmedOrder(t *testing.T, open opener) {
	for _, k := range everyDialog {
		x, c, slow := k.begin(t, open)
		x.until("the page objects to being left", objectsToLeaving)
		x.visit("events")
		slow.release()
		x.untilText(".notice", k.result)
		if given := c.orders(); given != k.request {
			t.Errorf("got the requests %q, want %q", given, k.request)
		}
		x.until("the page may be left", "!"+objectsToLeaving)
		x.click(".dismiss")
		x.until("the notice is gone", noNotices)
	}
}

func showsALateRefusal(t *testing.T, open opener) {
	for _, k := range everyDialog[:3] {
		x, c, slow := k.begin(t, open)
		x.expected = "403"
		c.do(func() { c.refuse = forbidden })
		x.click(".dismiss") // This hides only the progress.
		x.until("the notice is gone", noNotices)
		slow.release()
		x.untilText(".notice.bad", "alice may only look ask an administrator")
	}
}

func asksAgainAboutUnseenHarm(t *testing.T, open opener) {
	c := twoHosts()
	slow := c.delay(t, "/v1/plan")
	slow.hold()
	x := open(c, desk, "#host/h2")
	x.confirmAndClose("#drain", slow)
	slow.release()
	x.untilText(".notice.warn", "Drain h2 Not sent. The checks have found something that you must review first.")
	if given := c.orders(); given != "" {
		t.Errorf("got the requests %q, want none before the harm was seen", given)
	}
	x.click(".reopen")
	x.untilText("dialog .harmful", "web1 will run without a replica")
	x.click("#do")
	x.untilText("dialog .progress", "h2 is drained")
}

func reportsFailedChecks(t *testing.T, open opener) {
	c := withUnprotected("gpu")
	slow := c.delay(t, "/v1/check")
	slow.hold()
	x := open(c, desk, "#guest/gpu")
	x.confirmAndClose("#protect", slow)
	slow.release()
	x.untilText(".notice.bad", "Not sent. The checks have failed. it uses a device of its host")
	x.click(".reopen")
	x.untilDisabled("do")
	x.click("#close")
	x.until("the notice is gone", noNotices)
	if given := c.orders(); given != "" {
		t.Errorf("got the requests %q, want none", given)
	}
}

func reportsALateObstacle(t *testing.T, open opener) {
	x, c, slow := dialogCase{view: "guest/web1", button: "stop", path: "/v1/status"}.begin(t, open)
	c.do(func() { c.dead["h1"] = true })
	slow.release()
	x.untilText(".notice", "Stop web1 Not sent. The cluster has changed. h1 is unreachable.")
	if given := c.orders(); given != "" {
		t.Errorf("got the requests %q, want none", given)
	}
}

func keepsAnOrderBehindAnotherDialog(t *testing.T, open opener) {
	x, _, slow := dialogCase{view: "guest/web1", button: "move", path: "/v1/plan"}.begin(t, open)
	x.click("#unprotect")
	x.untilText("dialog[open] h2", "Unprotect web1")
	slow.release()
	x.untilText(".notice", "Move web1 to h2 web1 is protected")
	x.lacks("dialog", "Move")
	x.click("#close")
	x.click(".reopen")
	x.untilText("dialog[open] .progress", "web1 is running on h2. web1 is protected")
}

// A browser has six connections to the dashboard, so an order without a dialog must not keep one waiting.
func followsManyOrders(t *testing.T, open opener) {
	const guests = 7
	c := newCluster(3)
	for i := range guests {
		c.protect(fmt.Sprint("g", i), "h1", "h2")
	}
	c.ignoresACPI = true
	polled := make(chan struct{}, 1)
	c.before = func(r *http.Request) {
		if r.URL.Path == "/v1/protections/g0" && r.URL.Query().Get("wait") == "0s" && len(polled) == 0 {
			polled <- struct{}{}
		}
	}
	x := open(c, phone, "")
	for i := range guests {
		x.visit(fmt.Sprint("guest/g", i))
		x.confirm("#stop")
		x.click("#close")
	}
	check.Receive(t, polled, "a request that does not wait")
	if wide := ask[string](x, fmt.Sprintf(tooWide, phone.width)); wide != "" {
		t.Errorf("the page is too wide: %s", wide)
	}
	c.do(func() { c.ignoresACPI = false })
	x.until("all results are shown", fmt.Sprint(`document.querySelectorAll('.notice.good').length === `, guests))
}

func admitsAnUnknownResult(_ *testing.T, open opener) {
	c := small()
	c.ignoresACPI = true
	x := open(c, desk, "#guest/web1")
	x.expected = "Failed to load resource"
	x.confirm("#stop")
	x.untilText("dialog", "web1 was asked to shut down.")
	x.click("#close")
	c.do(func() { c.away = true })
	x.run(hurry)
	x.untilText(".notice", "The request was accepted, but its result is unknown")
}

func keepsOnlyBadNews(_ *testing.T, open opener) {
	c := small()
	x := open(c, desk, "#guest/web1")
	x.expected = "403"
	x.confirm("#reboot")
	x.untilText("dialog", "web1 has rebooted.")
	x.click("#close")

	c.do(func() { c.refuse = forbidden })
	x.confirm("#stop")
	x.untilText("dialog", forbidden.Message)
	x.click("#close")
	x.untilText(".notice", "Stop web1 "+forbidden.Message)
	x.lacks("#notices", "Reboot")
}
