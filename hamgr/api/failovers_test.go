package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestFailovers checks that a host's record takes precedence over the cluster's events, and that an unreachable host
// is left out.
func TestFailovers(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	protected(t, w)
	get := func() (list []apiv1.Failover) {
		t.Helper()
		if err := w.client("h3").Do(t.Context(), http.MethodGet, "/v1/protections/web1/failovers", nil, &list); err != nil {
			t.Fatal(err)
		}
		return list
	}
	if list := get(); list == nil || len(list) != 0 {
		t.Errorf("got %#v, want an empty list", list)
	}
	w.must(t, core.Command{Kind: core.FailOver, Domain: "web1", Generation: 1, Time: time.Unix(100, 0), Cause: "no heartbeat from h1 for 141ms; suspected by 2 of 3 managers"})
	if list := get(); len(list) != 1 || list[0].Generation != 2 || list[0].From != "h1" || list[0].To != "h2" || len(list[0].Moments) != 2 || list[0].TotalMS != 141 {
		t.Errorf("got %+v from the events, want one failover from h1 to h2 with two moments", list)
	}
	w.nodes["h2"].agent.stories = []apiv1.Failover{{Domain: "web1", Generation: 2, Result: "restored"}}
	w.nodes["h3"].agent.stories = []apiv1.Failover{{Domain: "web1", Generation: 1, Result: "long ago"}}
	w.nodes["h1"].http.Close()
	if list := get(); len(list) != 2 || list[0].Result != "long ago" || list[1].Result != "restored" {
		t.Errorf("got %+v, want the two failovers that the hosts have recorded", list)
	}
}

// failRoutes makes a node fail the requests whose paths have these prefixes.
func (n *node) failRoutes(t *testing.T, routes ...string) {
	now := n.http.Config.Handler
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, route := range routes {
			if strings.HasPrefix(r.URL.Path, route) {
				answer(noRoute)(w, r)
				return
			}
		}
		now.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	n.http.URL = s.URL
}
