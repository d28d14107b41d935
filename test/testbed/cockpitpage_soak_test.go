//go:build soak

package testbed

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/test/netspace"
)

// cockpitPage is a browser that shows g1's page in the Cockpit of one host.
type cockpitPage struct {
	*testing.T
	bed *Bed
	tab context.Context
}

func startBrowser(t *testing.T) context.Context {
	headless, _ := exec.LookPath("chromium-headless-shell")
	full, _ := exec.LookPath("chromium")
	if cmp.Or(headless, full) == "" {
		t.Skip("there is no Chromium; make test installs it")
	}
	ctx, stop := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(cmp.Or(headless, full)), chromedp.Flag("no-sandbox", true), chromedp.WindowSize(1280, 1000),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	must(t, chromedp.Do(ctx))
	return ctx
}

// openCockpit logs in to a host's Cockpit as root, and waits until it shows that g1 is running.
func openCockpit(browser context.Context, t *testing.T, b *Bed, host string) cockpitPage {
	password, pid := rand.Text(), b.Host(host).Pid()
	onHost(t, b, host, ": > /etc/cockpit/disallowed-users && echo root:"+password+" | chpasswd")
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "127.0.0.1:9090" },
		Transport: &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return netspace.Dial(ctx, pid, network, addr)
		}},
	})
	t.Cleanup(proxy.Close)
	tab, stop := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(stop)
	must(t, chromedp.Do(tab, chromedp.Navigate(proxy.URL)))
	p := cockpitPage{t, b, tab}
	p.awaitText("User name")
	_, err := p.evaluate(fmt.Sprintf(`document.getElementById('login-user-input').value = 'root';
		document.getElementById('login-password-input').value = %q;
		document.getElementById('login-button').click(); ''`, password))
	must(t, err)
	p.awaitText("Virtual machines")
	must(t, chromedp.Do(tab, chromedp.Navigate(proxy.URL+"/cockpit/@localhost/machines/index.html#/vm?name=g1&connection=system")))
	p.awaitText("Running|Hardware virtualization is disabled")
	_, err = p.evaluate(`[...document.querySelectorAll('button')].find((b) => b.innerText === 'Ignore')?.click(); ''`)
	must(t, err)
	p.awaitText(`(?s)Running.*Memory.*MiB`)
	return p
}

func (p cockpitPage) evaluate(script string) (string, error) {
	ctx, cancel := context.WithTimeout(p.tab, time.Minute)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[string](script))
}

// awaitText waits until the text of the page or its frames matches a regular expression.
func (p cockpitPage) awaitText(pattern string) {
	p.Helper()
	var text string
	until(p.T, p.bed, func() (err error) {
		text, err = p.evaluate(`[window, ...Array.from(window.frames)].map((w) => w.document.body?.innerText).join('\n')`)
		if err == nil && !regexp.MustCompile(pattern).MatchString(text) {
			err = fmt.Errorf("the page does not match %s:\n%s", pattern, text)
		}
		return err
	})
	p.Logf("Cockpit shows: %.600s", strings.Join(strings.Fields(text), " "))
}
