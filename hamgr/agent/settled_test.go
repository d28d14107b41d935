package agent

import (
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestSettled: a host answers for a guest once it knows that an earlier protection is over and nothing
// of its part in that is left; not before, and not never.
func TestSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, noCluster{}))
		a.told.Index = 7
		a.guests["g1"] = primary.New(a.node, a.told, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}}, false) // never over
		began := time.Now()
		if err := a.awaitSettled(t.Context(), "g1", 7); err == nil || time.Since(began) != settleTimeout {
			t.Errorf("with a job under way: %v after %v", err, time.Since(began))
		}
		a.told.Protections = map[string]core.Protection{"g1": {Order: core.Order{Memory: 128 << 30}}}
		if got := a.settleLimit("g1"); got < time.Minute {
			t.Errorf("got a limit of %v for freeing 128 GiB, want at least a minute", got)
		}
		delete(a.guests, "g1")
		if err := a.awaitSettled(t.Context(), "g1", 7); err != nil {
			t.Errorf("without a job: got %v, want no error", err)
		}
		a.adoptLeftovers(core.State{Ended: map[string]core.Ended{"g2": {Primary: "h1"}}})
		if err := a.awaitSettled(t.Context(), "g2", 7); err == nil {
			t.Error("got no error while an earlier process may have left a copy, want one")
		}
		if err := a.awaitSettled(t.Context(), "g1", 8); err == nil {
			t.Error("it has not heard of the end")
		}
	})
}
