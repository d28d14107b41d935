//go:build soak

package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
)

// TestStaleBootThroughDashboard fails a guest's host during a resync, so that only a stale copy of its disks is left.
// An operator boots that copy in a browser, but only after accepting the loss of the later writes.
func TestStaleBootThroughDashboard(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: "sync_mib_per_s: 1\n"}, 3)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	for range 10 {
		r.tell(t)
	}
	protectedNow(t, b)
	page := openDashboard(t, b, "h3")
	page.await(".rows li", "g1 protected")

	must(t, b.Host("h2").CutAll())
	await(t, b, "g1 without a replica", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Solo
	})
	replicated := r.records
	r.writeMuch(t)
	for _, network := range []string{"mgmt", "guest"} {
		must(t, b.Host("h2").Heal(network))
	}
	awaitOn(t, b, "h2", "ls "+replicaDisks+"/g1.*/*/*.raw.later") // The resync has begun.
	powerOff(t, b, "h1")

	page.await("h1", "g1 is down (lost)")
	page.click(`.rows a[href="#guest/g1"]`)
	page.click("#start")
	page.await("dialog label", "g1 will boot from the stale copy on h2, and lose all writes after")
	page.click("#do")
	page.await("dialog label:has(#lose-writes:focus:invalid)", "h1")
	if s, err := b.Status(t.Context(), "h3"); err != nil || s.Protections[0].Phase != core.Lost {
		t.Fatalf("got %+v and error %v before the loss was accepted, want the guest to be lost", s.Protections, err)
	}
	page.click("#lose-writes")
	page.click("#do")
	page.await("dialog .progress", "g1 is running on h2.")

	runsOn(t, b, "h2")
	found := r.ask(t, "/disk/records").Records
	if found < replicated || found >= r.records {
		t.Errorf("got %d records on the stale copy, want at least %d and fewer than %d", found, replicated, r.records)
	}
	r.records = found
	r.tell(t)
	r.check(t)
	page.click("#close")
	page.await(".events", "g1 is booting on h2 from a copy of its disks.")
}

// dashboardPage is a browser that shows the dashboard of a test host.
type dashboardPage struct {
	t   *testing.T
	bed *Bed
	tab context.Context
}

// openDashboard runs hamgr dashboard on a host, and opens its URL through a forwarded port.
func openDashboard(t *testing.T, b *Bed, host string) dashboardPage {
	server := b.Host(host).Command(t.Context(), "/opt/hamgr/bin/hamgr", "dashboard", "--no-browser", "-o", "json")
	out, err := server.StdoutPipe()
	must(t, err)
	must(t, server.Start())
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	var printed struct{ URL string }
	must(t, json.NewDecoder(out).Decode(&printed))
	at, err := url.Parse(printed.URL)
	must(t, err)

	pid := b.Host(host).Pid()
	tunnel := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = at.Scheme, at.Host },
		Transport: &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return netspace.Dial(ctx, pid, network, addr)
		}},
	})
	t.Cleanup(tunnel.Close)
	tab := startBrowser(t)
	must(t, chromedp.Do(tab, chromedp.Navigate(tunnel.URL+"/?"+at.RawQuery)))
	return dashboardPage{t, b, tab}
}

// await waits until an element contains a text.
func (p dashboardPage) await(selector, text string) {
	p.t.Helper()
	read := func(selector string) (string, error) {
		ctx, cancel := context.WithTimeout(p.tab, time.Minute)
		defer cancel()
		return chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf(
			`[...document.querySelectorAll(%q)].map((e) => e.innerText.replace(/\s+/g, ' ')).join('\n')`, selector)))
	}
	until(p.t, p.bed, func() error {
		got, err := read(selector)
		if err == nil && (got == "" || !strings.Contains(got, text)) {
			whole, _ := read("body")
			return fmt.Errorf("%s does not say %q; the page says: %s", selector, text, whole)
		}
		p.t.Logf("%s says: %.400s", selector, got)
		return err
	})
}

// click waits until an element is enabled, and clicks it.
func (p dashboardPage) click(selector string) {
	p.t.Helper()
	until(p.t, p.bed, func() error {
		ctx, cancel := context.WithTimeout(p.tab, time.Minute)
		defer cancel()
		return chromedp.Do(ctx, chromedp.Evaluate[chromedp.Void](
			fmt.Sprintf(`document.querySelector(%q).click()`, selector+":not(:disabled)")))
	})
}
