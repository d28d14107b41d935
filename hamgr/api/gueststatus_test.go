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
		want.Verdict, want.Actions = apiv1.GuestVerdict{}, apiv1.GuestActions{} // They need the whole status.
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

func TestGuestIsComparedWithOthersOnlyIfItMayWait(t *testing.T) {
	for name, c := range map[string]struct {
		after   []string
		manager string
		views   int
	}{
		"it is independent":   {nil, "h1", 1},
		"it has a dependency": {[]string{"g1"}, "h1", 2},
		"h1 is not a manager": {[]string{"g1"}, "h2", 0},
	} {
		w := newAskedWorld(t, 2)
		w.manage(c.manager)
		w.setGuest("g0", func(p *core.Protection) { p.After = c.after })
		s, views := w.nodes["h1"].server, 0
		s.View = func() core.View { views++; return w.view() }
		if s.guestStatus(w.agreed, "g0", true); views != c.views {
			t.Errorf("%s: got %d views of the cluster, want %d", name, views, c.views)
		}
	}
}

func TestGuestShowsARemovedHostAndWhyItIsSolo(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.must(t, core.Command{Kind: core.GoSolo, Domain: "g0", Generation: 1, Cause: "a test"})
	for phase, reason := range map[core.Phase]string{core.Solo: "a test", core.Recovering: "stored"} {
		w.set(func() { // The event of the restore repeats the stored reason, so the one before it says why.
			w.agreed.Events = append(w.agreed.Events, core.Event{
				Kind: core.Restored, Domain: "g0", Generation: w.agreed.Protections["g0"].Generation, Cause: "stored",
			})
		})
		w.setGuest("g0", func(p *core.Protection) { p.Phase, p.Reason, p.Prefer = phase, "stored", "h0" })
		got := w.nodes["h1"].server.guestStatus(w.agreed, "g0", true)
		if got.Reason != reason || got.Prefer != "" || got.PreferRemoved != "h0" {
			t.Errorf("%s: got %+v, want the reason %q and the removed preference h0", phase, got, reason)
		}
	}
}

// outOfDate is a node that has a state and a leader, but may have missed changes.
type outOfDate struct{ *node }

func (n outOfDate) LastKnown() core.State { return n.State() }
func (outOfDate) Stale() *apiv1.Stale     { return &apiv1.Stale{Reason: "it is catching up"} }

func TestOutdatedNodeTakesNoShortcut(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.manage("h1")
	h5 := w.nodes["h5"]
	h5.server.Cluster = outOfDate{h5}
	w.nodes["h1"].agent.stats = func() map[string]apiv1.Stats { return map[string]apiv1.Stats{"g0": {}} }
	status, err := client.Get[apiv1.Status](t.Context(), w.client("h5"), "/v1/status?local")
	if err != nil || status.Protections[0].Stats == nil {
		t.Errorf("got %+v and %v, want the statistics from h1", status.Protections, err)
	}

	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
	r.SetPathValue("domain", "g0")
	if _, _ = h5.server.followGuest(r, true)(); h5.server.looks.asked.IsZero() {
		t.Error("the guest was not taken from the whole status")
	}
}

func TestLeaderIsAskedForTheGuestWithoutWaiting(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	w.manage("h1")
	leader := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		var p apiv1.ProtectionStatus
		p.Reason = r.URL.RequestURI()
		reply(out, p, nil)
	}))
	defer leader.Close()
	w.nodes["h1"].http.URL = leader.URL
	h2 := w.nodes["h2"]
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/protections/web1/copy?wait=1m", nil)
	for brief, want := range map[bool]string{false: "/v1/protections/web1", true: "/v1/protections/web1?brief"} {
		if got := h2.server.guestAsManagersSee(r, h2.State(), "web1", brief).Reason; got != want {
			t.Errorf("got a request for %q, want %q", got, want)
		}
	}
}
