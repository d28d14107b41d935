package api

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// Each action is predicted in a random state, and then requested. Its host must be the one that gets the guest.
func TestActionsPredictTheAnswers(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	w.nodes["h1"].agent.domains["web1"] = apiv1.DomainInfo{}
	view := func() core.View {
		v := w.view()
		v.HostSilence = func(host string) time.Duration {
			if w.liveness()[host].State == silent {
				return time.Hour
			}
			return 0
		}
		return v
	}
	w.nodes["h3"].server.View = view
	start, c, random := w.agreed, w.client("h3"), rand.New(rand.NewPCG(1, 2))
	const path = "/v1/protections/web1"
	seen := map[string]int{}

	for range 300 {
		w.set(func() {
			w.agreed = start
			for _, host := range []string{"h1", "h2"} {
				w.live[host] = []string{alive, alive, silent, "process-down"}[random.IntN(4)]
				w.dead[host] = w.live[host] != alive
			}
		})
		w.setGuest("web1", func(p *core.Protection) {
			p.Phase = []core.Phase{core.Protected, core.Solo, core.Off, core.Lost}[random.IntN(4)]
			if p.Disks, p.Since = true, time.Unix(1, 0); p.Phase != core.Protected {
				p.Backup = ""
			}
			if (p.Phase == core.Off || p.Phase == core.Lost) && random.IntN(3) > 0 {
				p.Mode = core.ModeRestart
				p.Spare = core.Spare{Node: "h2", Of: time.Unix(1, 0), Complete: p.Phase == core.Off && random.IntN(2) == 0}
			}
		})
		s, err := client.Get[apiv1.Status](t.Context(), c, "/v1/status?local")
		check.Must(t, err)
		p := s.Protections[0]

		name, action, method, route := "start", p.Actions.Start, http.MethodPost, path+"/failover"
		var q apiv1.FailoverRequest
		switch {
		case random.IntN(3) == 0 && (p.Phase != core.Lost || w.dead["h1"]): // Otherwise its host is asked about its disks.
			name, action, method, route = "unprotect", p.Actions.Unprotect, http.MethodDelete, path
		case p.Actions.StartStale != nil && random.IntN(2) == 0:
			name, action, q.LoseNewer = "stale", p.Actions.StartStale, true
		case p.Phase == core.Off && random.IntN(2) == 0:
			name, action, route = "move while off", p.Actions.Move, path+"/move"
		case action == nil && w.dead["h1"]: // The leader accepts a move that cannot happen.
			continue
		case action == nil:
			name, action = "move", p.Actions.Move
		}
		var after core.Protection
		err = c.Do(t.Context(), method, route, q, &after)
		host := cmp.Or(after.Destination, after.Transfer.Host, after.Primary)
		if after.Moving {
			host = after.Backup
		}
		if action.Possible != (err == nil) || err == nil && action.Host != "" && action.Host != host {
			t.Fatalf("%s of %+v with %v: got %v on %s, after the prediction %+v", name, p.Protection, w.live, err, host, action)
		}
		seen[fmt.Sprint(name, " ", action.Possible)]++
	}
	if len(seen) < 9 {
		t.Errorf("got only %v, want each action both accepted and refused", seen)
	}
}

func TestNodesAndMetricsHaveTheVerdictsOfTheStatus(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	protected(t, w)
	w.must(t, core.Command{Kind: core.Drain, Node: &core.Node{Name: "h1"}})
	s, err := client.Get[apiv1.Status](t.Context(), w.client("h3"), "/v1/status")
	check.Must(t, err)
	nodes, err := w.client("h3").Nodes(t.Context())
	check.Must(t, err)
	for _, v := range []apiv1.HostVerdict{s.Nodes[0].Verdict, nodes[0].Verdict} {
		if v.Condition != apiv1.HostDraining || v.Guests != 1 {
			t.Errorf("got %+v, want a host that is draining", v)
		}
	}

	metrics := httptest.NewRecorder()
	w.nodes["h3"].http.Config.Handler.ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, want := range []string{
		fmt.Sprintf(`hamgr_guests{condition=%q} 1`, s.Protections[0].Verdict.Condition), `hamgr_guests{condition="down"} 0`,
		`hamgr_node_condition{condition="draining",node="h1"} 1`,
	} {
		if !strings.Contains(metrics.Body.String(), want) {
			t.Errorf("got no %s in the metrics", want)
		}
	}
}

func TestEventsOfOneGuestOrNode(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	w.set(func() {
		w.agreed.Events = []core.Event{
			{Index: 1, Domain: "a", Node: "h1"}, {Index: 2, Domain: "b", Node: "h2", Target: "h1"}, {Index: 3, Node: "h2"},
		}
	})
	for query, want := range map[string][]uint64{"": {1, 2, 3}, "domain=a": {1}, "node=h1": {1, 2}, "domain=a&node=h2": nil} {
		events, err := client.Get[[]core.Event](t.Context(), w.client("h3"), "/v1/events?"+query)
		var got []uint64
		for _, e := range events {
			got = append(got, e.Index)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v and %v, want %v", query, got, err, want)
		}
	}
}

func TestManagersWithoutAQuorumAdviseNothingThatNeedsALeader(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	w.manage("h1")
	w.set(func() { w.live["h1"] = silent })
	if got := w.nodes["h3"].server.managersOf(w.agreed).Warning; !strings.HasSuffix(got, "nothing can be decided") {
		t.Errorf("got %q, want the lack of a quorum", got)
	}
}

func TestNodesHaveTheConditionOfTheirParts(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	w.must(t, core.Part{Kind: core.StoragePart, Name: "/ssd", Health: core.HealthFailed}.Report("h2"))
	nodes, err := w.client("h1").Nodes(t.Context())
	if err != nil || nodes[1].Verdict.Condition != apiv1.HostFaulty {
		t.Errorf("got %+v and %v, want h2 faulty", nodes, err)
	}
}

func TestNoManagersAreNoLostQuorum(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	if got := w.nodes["h1"].server.managersOf(core.State{}).Warning; got != "" {
		t.Errorf("got %q, want no warning", got)
	}
}
