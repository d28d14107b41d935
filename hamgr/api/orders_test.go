package api

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// A daemon that is stopped before it has acted on the end of a protection leaves the guest's output held.
func TestUnprotectWaitsForThePrimary(t *testing.T) {
	w := newWorld(t, "h2", "h1", "h2", "h3")
	w.nodes["h1"].agent.awaited = new(atomic.Uint64)
	protected(t, w)
	check.Must(t, w.client("h3").Do(t.Context(), http.MethodDelete, "/v1/protections/web1", nil, new(core.Protection)))
	if got := w.nodes["h1"].agent.awaited.Load(); got != w.agreed.Index {
		t.Errorf("the primary was asked to act on index %d, want %d", got, w.agreed.Index)
	}
}
