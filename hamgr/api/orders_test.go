package api

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func (w *world) change(t *testing.T, q apiv1.ChangeRequest) (p core.Protection, err error) {
	t.Helper()
	err = w.client("h2").Do(t.Context(), http.MethodPatch, "/v1/protections/web1", q, &p)
	return p, err
}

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
