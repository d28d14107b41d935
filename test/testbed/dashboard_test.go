package testbed

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestDashboard checks that a browser outside the cluster shows what the hosts report about their guests.
func TestDashboard(t *testing.T) {
	b, c := protectedGuest(t)
	as := append([]string{"/opt/hamgr/bin/hamgr"}, user(t, b, "carol")...)
	awaitOn(t, b, "client", strings.Join(as, " ")+" node list")

	page := b.Host("client").Command(t.Context(), append(as, "dashboard", "--no-browser", "-o", "json")...)
	out, err := page.StdoutPipe()
	if err == nil {
		err = page.Start()
	}
	must(t, err)
	defer page.Wait()
	defer page.Process.Kill()
	var printed struct{ URL string }
	must(t, json.NewDecoder(out).Decode(&printed))
	at, err := url.Parse(printed.URL)
	must(t, err)
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: b.patience * answerLimit, Transport: &http.Transport{DialContext: b.dialFromClient}}
	defer browser.CloseIdleConnections()
	get := func(to string) []byte {
		r, err := browser.Get(at.ResolveReference(&url.URL{Path: "/"}).String() + to)
		must(t, err)
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK {
			t.Fatalf("%s: got %s with body %q and error %v, want 200 OK", to, r.Status, body, err)
		}
		return body
	}
	get("?" + at.RawQuery)

	// A busy host may be late with its answer, and the first samples come after ten seconds.
	see := func(what, path string, out any, ok func() bool) {
		t.Helper()
		until(t, b, func() error {
			body := get(path)
			if err := json.Unmarshal(body, out); err != nil || !ok() {
				return fmt.Errorf("%s: %s %w", what, body, err)
			}
			return nil
		})
	}
	var s apiv1.Status
	see("all hosts say how full they are", "v1/status", &s, func() bool {
		return len(s.Nodes) == len(b.hosts) && !slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Room == nil || n.MemoryFree == 0 || n.DiskTotal == 0 })
	})
	var guests []apiv1.HostGuest
	see("g1 is listed once, and its standby is not", "v1/guests", &guests, func() bool {
		return len(guests) == 1 && guests[0].Domain == "g1" && guests[0].Protected && guests[0].Running && guests[0].MemoryBytes >= 128<<20
	})
	var h apiv1.History
	see("what its checkpoints have cost", "v1/history?domain=g1", &h, func() bool {
		return slices.ContainsFunc(h.Output, func(x *float64) bool { return x != nil && *x > 0 })
	})
	verdict(t, c)
}
