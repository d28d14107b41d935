package api

import (
	"io"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestReady checks that a node is ready only when it has joined the cluster and knows a leader.
func TestReady(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	wants := func(path string, status int, words string) {
		t.Helper()
		resp, err := check.Web.Get(w.nodes["h2"].http.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != status || !strings.HasPrefix(string(text), words) || strings.Count(string(text), "\n") != 1 {
			t.Errorf("%s: %s %q, want %d %q", path, resp.Status, text, status, words)
		}
	}
	wants("/healthz", 200, "ok\n")
	wants("/readyz", 200, "ok\n")
	w.set(func() { w.leader = "" })
	wants("/readyz", 503, "the cluster has no leader")
	wants("/healthz", 200, "ok\n")
	w.set(func() { w.leader = "h1" })
	w.manage("h1")
	w.must(t, core.Command{Kind: core.RemoveNode, Node: &core.Node{Name: "h2"}})
	wants("/readyz", 503, "h2 is not a node of the cluster")
	w.set(func() { w.agreed = core.State{} })
	wants("/readyz", 503, "h2 has not joined the cluster yet")
}
