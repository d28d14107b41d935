package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestLongPollsReturnOnChange checks that a long poll returns as soon as its result changes, also on a node that is not a manager.
func TestLongPollsReturnOnChange(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3", "h4")
	w.manage("h1", "h2", "h4")
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}})
	c := w.client("h3")
	var h apiv1.Health
	if err := get(t, c, "/v1/health?domain=web1", &h); err != nil || h.OK || h.Settled || h.Items[0].Message != "web1 is syncing" {
		t.Fatalf("got the health %+v (%v), want an unsettled one with web1 syncing", h, err)
	}
	var copied apiv1.FirstCopy
	if err := get(t, c, "/v1/protections/web1/copy?generation=1&backup=h2", &copied); err != nil || copied.State != apiv1.Copying {
		t.Fatalf("got %+v (%v), want a sync in progress", copied, err)
	}
	var d apiv1.Drained
	if err := get(t, c, "/v1/nodes/h2/drain", &d); err != nil || d.Empty || fmt.Sprint(d.Left) != "[replica of web1]" {
		t.Fatalf("got the drain %+v (%v), want the replica of web1 to be left", d, err)
	}
	var g apiv1.Guest
	if err := get(t, c, "/v1/protections/web1", &g); err != nil || g.Phase != core.Syncing || g.AsOf == "" {
		t.Fatalf("got the guest %+v (%v), want a syncing one with a stamp", g, err)
	}

	told := make(chan error, 4)
	ask := func(path string, out any) { go func() { told <- get(t, c, path, out) }() }
	ask("/v1/health?domain=web1&wait=1h", &h)
	ask("/v1/protections/web1/copy?generation=1&backup=h2&wait", &copied)
	ask("/v1/protections/web1?wait=30s&since="+g.Stamp(), &g)
	check.Until(t, "three requests wait", func() bool { return w.nodes["h3"].server.waiting.Load() == 3 })
	w.must(t, core.Command{Kind: core.Synced, Domain: "web1", Generation: 1})
	for range 3 {
		if err := check.Receive(t, told, "an answer after the change"); err != nil {
			t.Error(err)
		}
	}
	if !h.OK || !h.Settled || copied.State != apiv1.CopyDone || g.Phase != core.Protected {
		t.Errorf("got\n%+v\n%+v\n%+v\nwant a healthy cluster, a finished sync and a protected guest", h, copied, g)
	}
	if left := w.nodes["h3"].server.waiting.Load(); left != 0 {
		t.Errorf("got %d waiting requests, want 0", left)
	}

	ask("/v1/nodes/h2/drain?wait&since="+d.Stamp(), &d)
	w.must(t, core.Command{Kind: core.GoSolo, Domain: "web1", Generation: 1})
	if err := check.Receive(t, told, "an answer after the change"); err != nil || !d.Empty {
		t.Errorf("got the drain %+v (%v), want an empty host", d, err)
	}
	for path, want := range map[string]string{
		"/v1/health?domain=web2": "web2 is not protected", "/v1/health?domain=": "name is empty", "/v1/health?wait=long": "wait=long is not a duration",
		"/v1/protections/web2": "web2 is not protected", "/v1/protections/web2/copy": "web2 is not protected",
		"/v1/protections/web1/copy?generation=x": "generation=x is not a number", "/v1/nodes/h9/drain": `no node "h9"`,
	} {
		if err := get(t, c, path, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}
