package api

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// A node that gives up on the leader reports that the cluster has no majority, although one host is merely slow.
func TestExplainEndsItsTrialsBeforeAForwardedRequestExpires(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	var limit atomic.Int64
	w.nodes["h3"].agent.trialLimit = &limit

	check.Must(t, w.client("h1").Do(t.Context(), http.MethodGet, "/v1/protections/web1/explain", nil, nil))
	if got, most := time.Duration(limit.Load()), forwardTimeout-5*time.Second; got <= 0 || got > most {
		t.Errorf("got the limit %v for a test standby, want at most %v", got, most)
	}
}
