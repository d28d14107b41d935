package api

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestAgreesWithTheStatus(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"healthy": func(*world) {},
		"solo": func(w *world) {
			w.must(t, core.Command{Kind: core.GoSolo, Domain: "g1", Generation: 1, Cause: "a test"})
		},
		"waiting": func(w *world) {
			w.set(func() { w.dead["h2"], w.live["h2"] = true, "dead" })
			w.nodes["h1"].server.View = func() core.View {
				v := w.view()
				v.Isolated = true
				return v
			}
		},
	} {
		w := newAskedWorld(t, 3)
		w.manage("h1", "h2", "h4")
		w.nodes["h2"].agent.stats = func() map[string]apiv1.Stats { return map[string]apiv1.Stats{"g1": {QEMUVersion: "9.0.0"}} }
		w.nodes["h3"].agent.stats = func() map[string]apiv1.Stats { return map[string]apiv1.Stats{"g1": {ReplicaDisk: 7}} }
		w.nodes["h8"].agent.room = &apiv1.Room{QEMUVersion: "10.0.0"}
		w.nodes["h9"].server.View = nil // Only a manager has one.
		prepare(w.world)

		status, err := w.client("h1").Status(t.Context())
		check.Must(t, err)
		want, _ := status.Guest("g1")
		if name == "waiting" && want.Wait.Code == "" || name == "healthy" && want.OutdatedQEMU == "" {
			t.Errorf("%s: the status %+v does not show that", name, want)
		}
		for _, host := range []string{"h1", "h9"} {
			got, err := client.Get[apiv1.Guest](t.Context(), w.client(host), "/v1/protections/g1")
			if err != nil || !reflect.DeepEqual(got.ProtectionStatus, want) {
				t.Errorf("%s, on %s: got %+v, %v, want %+v", name, host, got, err, want)
			}
		}
	}
}

func TestWaitingForASyncAsksOnlyTheGuestsHosts(t *testing.T) {
	w := newAskedWorld(t, 9)
	w.manage("h1", "h2", "h4")
	var requests atomic.Int32
	for _, n := range w.nodes {
		inner := n.http.Config.Handler
		counting := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			inner.ServeHTTP(rw, r)
		}))
		defer counting.Close()
		w.set(func() { n.http = counting })
	}
	got, err := client.Get[apiv1.FirstCopy](t.Context(), w.client("h9"), "/v1/protections/g1/copy")
	if err != nil || got.State != apiv1.CopyDone || requests.Load() != 4 {
		t.Errorf("got %+v and %v from %d requests, want 4: to h9, the leader and the guest's hosts", got, err, requests.Load())
	}
}

func TestFollowedGuestIsCollectedOnlyWhenItMayHaveChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p core.Protection
		p.Domain = "web1"
		c, collected := &standIn{state: core.State{Protections: map[string]core.Protection{"web1": p}}}, 0
		s := &Server{Node: "h1", Cluster: c, Liveness: func() map[string]NodeLiveness { collected++; return nil }}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
		r.SetPathValue("domain", "web1")
		current := s.followGuest(r, true)
		want := func(count int) {
			t.Helper()
			if _, err := current(); err != nil || collected != count {
				t.Errorf("got %v after %d collections, want %d", err, collected, count)
			}
		}
		want(1)
		want(1)
		p.Generation++
		c.state.Protections["web1"] = p
		want(2)
		time.Sleep(cacheTime)
		want(3)
	})
}
