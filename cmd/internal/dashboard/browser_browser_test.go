package dashboard_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/hamgr/hamgr/cmd/internal/dashboard"
	"github.com/hamgr/hamgr/hamgr/client"
)

// key is the secret in the dashboard's URL.
const key = "a-key-of-this-test"

// patience allows for a busy machine. A page normally loads much faster.
const patience = 30 * time.Second

// chromium returns the headless browser that all dashboard tests share. make test downloads it.
func chromium(t *testing.T) context.Context {
	if testing.Short() {
		t.Skip("-short skips the tests that need a browser")
	}
	path := ""
	for _, name := range []string{"chromium-headless-shell", "chromium", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}

	if path == "" {
		t.Skip("there is no Chromium; make test installs it")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		// blocks all requests to other hosts
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		// the sandbox does not work for root
		chromedp.Flag("no-sandbox", os.Getuid() == 0),
		chromedp.Env("TZ=UTC", "LANG=en_GB.UTF-8"))
	ctx, stop := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start %s: %v", path, err)
	}
	return ctx
}

// tab is a browser tab with the dashboard of a cluster. It records the browser's errors.
type tab struct {
	*testing.T
	ctx    context.Context
	server *httptest.Server
	real   bool

	mu         sync.Mutex
	complaints []string // console errors, and requests to other hosts
	expected   string   // complaints that contain this text are ignored
}

type screen struct {
	width, height int64
	dark          bool
}

var desk, phone = screen{width: 1440, height: 900}, screen{width: 390, height: 844}

func open(browser context.Context, t *testing.T, c *cluster, s screen, address string) *tab {
	t.Helper()
	api := httptest.NewServer(c)
	hosts := client.NewHosts([]string{api.URL}, nil)
	if c.standby != nil {
		second := httptest.NewServer(c.standby)
		t.Cleanup(second.Close)
		hosts.Add(second.URL)
	}

	page := httptest.NewServer(dashboard.Handler(hosts.Client(), key))
	ctx, done := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	x := &tab{T: t, ctx: ctx, server: page}
	t.Cleanup(func() {
		chromedp.Cancel(ctx) // returns when the tab has closed and sends no more requests
		done()
		for _, s := range []*httptest.Server{page, api} {
			s.CloseClientConnections()
			s.Close()
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, text := range x.complaints {
			if x.expected == "" || !strings.Contains(text, x.expected) {
				t.Errorf("unexpected error in the browser: %s", text)
			}
		}
	})

	if err := chromedp.Listen(ctx, x.listen); err != nil {
		t.Fatal(err)
	}
	scheme := "light"
	if s.dark {
		scheme = "dark"
	}
	if _, err := chromedp.Call(ctx, emulation.SetEmulatedMedia,
		emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme",
			Value: scheme}}}); err != nil {
		t.Fatal(err)
	}

	x.do(chromedp.EmulateViewport(s.width, s.height,
		func(p *emulation.SetDeviceMetricsOverrideParams, _ *emulation.SetTouchEmulationEnabledParams) {
			p.Mobile = s.width < 600
		}), chromedp.Navigate(page.URL+"/?key="+key+address))
	x.until("the cluster is shown", `document.querySelector('.view') !== null`)
	return x
}

func (x *tab) listen(event any) {
	text := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		text = e.ExceptionDetails.Text
		if e.ExceptionDetails.Exception != nil {
			text += " " + e.ExceptionDetails.Exception.Description
		}
	case *runtime.EventConsoleAPICalled:
		text = "console: " + string(e.Type)
		for _, a := range e.Args {
			text += " " + string(a.Value)
		}
	case *log.EventEntryAdded:
		text = fmt.Sprintf("%s: %s %s", e.Entry.Level, e.Entry.Text, e.Entry.URL)
	case *network.EventRequestWillBeSent:
		if x.real {
			return
		}
		if u, err := url.Parse(e.Request.URL); err != nil || u.Scheme != "data" && "http://"+u.Host != x.server.URL {
			text = "a request to " + e.Request.URL
		}
	}
	if text != "" {
		x.mu.Lock()
		x.complaints = append(x.complaints, text)
		x.mu.Unlock()
	}
}

func (x *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	x.Helper()
	ctx, stop := context.WithTimeout(x.ctx, patience)
	defer stop()
	if err := chromedp.Do(ctx, actions...); err != nil {
		x.Fatal(err)
	}
}

// until waits until a JavaScript condition is true.
func (x *tab) until(what, condition string) {
	x.Helper()
	for began := time.Now(); !ask[bool](x, condition); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > patience {
			x.Fatalf("it never came that %s; the page says:\n%s", what, ask[string](x, "document.body.innerText"))
		}
	}
}

// untilText waits until an element contains a text.
func (x *tab) untilText(selector, text string) {
	x.Helper()
	x.until(fmt.Sprintf("%s says %q", selector, text),
		fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => e.innerText.replace(/\s+/g, ' ').includes(%q))`,
			selector, text))
}

// ask evaluates a JavaScript expression.
func ask[V any](x *tab, expression string) V {
	x.Helper()
	ctx, stop := context.WithTimeout(x.ctx, patience)
	defer stop()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[V](expression))
	if err != nil {
		x.Fatalf("%s: %v", expression, err)
	}
	return v
}

// aim hides every click outside an element from the page, until one click has hit that element.
const aim = `window.clicked = false;
	addEventListener('click', function filter(e) {
		window.clicked = e.target.closest(%q) !== null;
		if (window.clicked) return removeEventListener('click', filter, true);
		e.preventDefault();
		e.stopPropagation();
	}, true)`

// click clicks an element once with the mouse. A late answer can move the element away from the pointer, so a click
// that has missed is repeated.
func (x *tab) click(selector string) {
	x.Helper()
	x.until(selector+" is there", fmt.Sprintf(`document.querySelector(%q) !== null`, selector))
	x.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(aim, selector)))
	for began := time.Now(); !ask[bool](x, "window.clicked"); {
		if time.Since(began) > patience {
			x.Fatalf("no click reaches %s", selector)
		}
		x.do(chromedp.Click(chromedp.CSS(selector)))
	}
}

// tabTo presses the Tab key until a visible element with the given text has the focus.
func (x *tab) tabTo(text string) {
	x.Helper()
	for range 60 {
		x.do(chromedp.KeyEvent(kb.Tab))
		if ask[string](x, `document.activeElement.innerText ?? ''`) == text {
			if style := ask[string](x, `getComputedStyle(document.activeElement).outlineStyle`); style != "solid" {
				x.Errorf("nobody sees that the focus is on %q", text)
			}
			return
		}
	}
	x.Fatalf("the key Tab does not lead to %q", text)
}

// clicksAMovingButton tests click itself: the dialog grows while the mouse button is down.
func clicksAMovingButton(t *testing.T, open opener) {
	c := small()
	x := open(c, desk, "#guest/web1")
	x.click("#unprotect")
	x.do(chromedp.Evaluate[chromedp.Void](`addEventListener('mousedown',
		() => { document.querySelector('dialog').style.paddingTop = '200px'; })`))
	x.click("#do")
	x.untilText("dialog .progress", "web1 is no longer protected.")
	if given := c.orders(); given != "DELETE /v1/protections/web1" {
		t.Errorf("got the commands %q, want one removal", given)
	}
}
