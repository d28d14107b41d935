package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/history"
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
	if list := get(); len(list) != 1 || list[0].Generation != 2 || list[0].From != "h1" || list[0].To != "h2" || len(list[0].Moments) != 2 {
		t.Errorf("got %+v from the events, want one failover from h1 to h2 with two moments", list)
	}
	w.nodes["h2"].agent.stories = []apiv1.Failover{{Domain: "web1", Generation: 2, Result: "restored"}}
	w.nodes["h3"].agent.stories = []apiv1.Failover{{Domain: "web1", Generation: 1, Result: "long ago"}}
	w.nodes["h1"].http.Close()
	if list := get(); len(list) != 2 || list[0].Result != "long ago" || list[1].Result != "restored" {
		t.Errorf("got %+v, want the two failovers that the hosts have recorded", list)
	}
}

// TestHistory checks that the history of a guest that has moved is merged from its hosts. An older host has none.
func TestHistory(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	step := time.Now().Add(-4 * history.Step)
	w.nodes["h1"].agent.hour.Note(step, map[string]history.Sample{"web1": {Rate: 200}, "db1": {Rate: 1000}})
	w.nodes["h2"].agent.hour.Note(step.Add(-history.Step), map[string]history.Sample{"web1": {Rate: 100}})
	w.nodes["h3"].agent.hour.Note(step, map[string]history.Sample{"web1": {Rate: 5000}})
	w.nodes["h3"].older(t, "/v1/agent/history")
	for path, want := range map[string]string{"/v1/history?domain=web1": "[100 200]", "/v1/history": "[100 1200]", "/v1/history?domain=none": "[]"} {
		got := ""
		for limit := time.Now().Add(20 * time.Second); got != want && time.Now().Before(limit); { // A busy host may respond too late.
			h, err := client.Get[apiv1.History](t.Context(), w.client("h1"), path)
			if err != nil {
				t.Fatal(err)
			}
			rates := []float64{}
			for _, r := range h.Rate {
				if r != nil {
					rates = append(rates, *r)
				}
			}
			got = fmt.Sprint(rates)
		}
		if got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

// older makes a node respond like the first release, which lacks the agent's routes with these prefixes.
func (n *node) older(t *testing.T, routes ...string) {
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

// TestRoom checks that each host reports its capacity, and that a host which cannot is still listed.
func TestRoom(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3", "h4")
	for name, free := range map[string]uint64{"h1": 1, "h2": 0, "h3": 3, "h4": 4} {
		w.nodes[name].agent.room = &apiv1.Room{MemoryTotal: 100, MemoryFree: free, DiskTotal: 1000, DiskFree: 10 * free}
	}
	w.nodes["h3"].older(t, "/v1/agent/room")
	w.set(func() { w.live["h4"] = "silent" })

	s, err := w.client("h1").Status(t.Context())
	for limit := time.Now().Add(20 * time.Second); err == nil && s.Nodes[1].Room == nil && time.Now().Before(limit); { // A busy host may respond too late.
		s, err = w.client("h1").Status(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	nodes, err := w.client("h1").Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for _, list := range [][]apiv1.NodeStatus{s.Nodes, nodes} {
		if r := list[0].Room; r == nil || !reflect.DeepEqual(*r, apiv1.Room{MemoryTotal: 100, MemoryFree: 1, DiskTotal: 1000, DiskFree: 10}) {
			t.Errorf("got %+v for the local host h1, want its memory and its disk space", r)
		}
		if r := list[1].Room; r == nil || r.MemoryTotal != 100 || r.MemoryFree != 0 {
			t.Errorf("got %+v for h2, want no free memory", r)
		}
		if list[2].Room != nil || list[3].Room != nil {
			t.Errorf("got %+v and %+v for an older and an unreachable host, want nil", list[2].Room, list[3].Room)
		}
	}
}

// TestGuests checks that each guest is listed once, on its current host.
func TestGuests(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	protected(t, w)
	p := w.agreed.Protections["web1"]
	guest := func(name, node, uuid string, running, protected bool) apiv1.HostGuest {
		return apiv1.HostGuest{Domain: name, Node: node, UUID: uuid, MemoryBytes: 1 << 30, Running: running, Protected: protected}
	}
	w.nodes["h1"].agent.guests = []apiv1.HostGuest{
		guest("web1", "h1", p.UUID, true, false),
		guest("db1", "h1", "u-db1", true, false),
		guest("off", "h1", "u-off", false, false),
	}
	w.nodes["h2"].agent.guests = []apiv1.HostGuest{
		guest("web1", "h2", p.UUID, true, false),    // a copy that is about to be terminated
		guest("db1", "h2", "u-db1", false, false),   // a definition that a migration has left behind
		guest("off", "h2", "u-other", false, false), // another guest with the same name
	}
	w.nodes["h3"].agent.guests = []apiv1.HostGuest{guest("hidden", "h3", "u-3", true, false)}
	w.nodes["h3"].older(t, "/v1/agent/guests")

	want := []apiv1.HostGuest{
		guest("db1", "h1", "u-db1", true, false),
		guest("off", "h1", "u-off", false, false),
		guest("off", "h2", "u-other", false, false),
		guest("web1", "h1", p.UUID, true, true),
	}

	var got []apiv1.HostGuest
	for limit := time.Now().Add(20 * time.Second); !slices.Equal(got, want) && time.Now().Before(limit); { // A busy host may respond too late.
		got = nil
		if err := w.client("h1").Do(t.Context(), http.MethodGet, "/v1/guests", nil, &got); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
