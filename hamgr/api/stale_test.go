package api

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// restarted is a node that has started without a leader. It knows only what its log contains.
type restarted struct {
	*node
	log core.State
}

func (r restarted) State() core.State        { return core.State{} }
func (r restarted) Leader() (string, string) { return "", "" }
func (r restarted) IsLeader() bool           { return false }
func (r restarted) LastKnown() core.State    { return r.log }

func (r restarted) Stale() *apiv1.Stale {
	return &apiv1.Stale{Reason: "no leader; start h2 or h3", Down: []string{"h2", "h3"}, Needed: 1}
}

func protectOn(t *testing.T, w *world, o core.Order, primary, backup string) {
	o.UUID = o.Domain
	p := core.Protection{Order: o, Owner: core.Owner{Primary: primary, Backup: backup}}
	w.must(t, core.Command{Kind: core.Protect, Protection: &p})
	w.must(t, core.Command{Kind: core.Synced, Domain: o.Domain, Generation: w.agreed.Protections[o.Domain].Generation})
}

func TestReadsWithoutLeader(t *testing.T) {
	w := newWorld(t, "h2", "h1", "h2", "h3")
	protectOn(t, w, core.Order{Domain: "web", Mode: core.Buffer}, "h1", "h2")
	w.must(t, core.Command{Kind: core.AddUser, Node: &core.Node{Name: "viewer/alice"}, Certificate: "c"})
	h1 := w.nodes["h1"]
	h1.server.Cluster, h1.server.Alarms = restarted{h1, w.agreed}, configured{alarmsOf: alarmsOf{h1}}
	for path, want := range map[string][]string{
		"/v1/status":                  {`"domain":"web"`, `"index":0`, `"stale":{"reason":"no leader; start h2 or h3"`},
		"/v1/nodes":                   {`"name":"h3"`, `"stale":true`},
		"/v1/managers":                {`"name":"h3"`, `"stale":{`},
		"/v1/health":                  {`"ok":false`, "start h2 or h3", `"stale":{`},
		"/v1/events":                  {`"domain":"web"`},
		"/v1/users":                   {"alice"},
		"/v1/alarms":                  {`"stale":true`},
		"/v1/protections/web/explain": {`"phase":"protected"`, "nothing can be decided", `"stale":true`},
	} {
		c, warning := w.client("h1"), ""
		c.OnStale = func(text string) { warning = text }
		body, err := client.Get[apiv1.Octets](t.Context(), c, path)
		for _, text := range want {
			if err != nil || !strings.Contains(string(body), text) {
				t.Errorf("%s: got %s, %v, want %s", path, body, err, text)
			}
		}
		if !strings.Contains(warning, "no leader") {
			t.Errorf("%s: got the warning %q, want the reason", path, warning)
		}
	}
	// These need the cluster. They must not claim that the guest is unknown.
	for _, path := range []string{"/v1/check?domain=web", "/v1/guests/web/disks", "/v1/protections/db/explain"} {
		err := w.client("h1").Do(t.Context(), http.MethodGet, path, nil, nil)
		if !isCode(err, apiv1.CodeUnreachable) || !strings.Contains(err.Error(), "start h2 or h3") {
			t.Errorf("%s: got %v, want the managers to start", path, err)
		}
	}
}

// TestReplaceDeadManager removes a dead manager in each way that an operator may choose.
func TestReplaceDeadManager(t *testing.T) {
	for _, requests := range [][]string{
		{"DELETE /v1/nodes/h3"},
		{"DELETE /v1/managers/h3", "DELETE /v1/nodes/h3"},
		{"POST /v1/managers/h4", "DELETE /v1/managers/h3"},
	} {
		w := managed(t)
		w.upgrade(t)
		w.must(t, core.Command{Kind: core.ManagersAuto})
		w.set(func() { w.live["h3"] = "process-down" })
		for _, request := range requests {
			method, path, _ := strings.Cut(request, " ")
			check.Must(t, w.client("h2").Do(t.Context(), method, path, nil, nil))
		}
		if st := w.nodes["h1"].State(); !st.AutoManagers || st.Managers["h3"] != "" {
			t.Errorf("%v: got managers %v, automatic=%v, want automatic without h3", requests, st.Voters(), st.AutoManagers)
		}
	}
}

func TestRemoveBusyManager(t *testing.T) {
	w := managed(t)
	w.upgrade(t)
	w.must(t, core.Command{Kind: core.ManagersAuto})
	protectOn(t, w, core.Order{Domain: "web", Mode: core.Buffer}, "h3", "h2")
	w.set(func() { w.live["h3"] = silent })
	err := w.client("h1").Do(t.Context(), http.MethodDelete, "/v1/nodes/h3", nil, nil)
	if voters := w.nodes["h1"].State().Voters(); err == nil || len(voters) != 3 {
		t.Errorf("got %v and the managers %v, want a refusal that changes nothing", err, voters)
	}
}

func TestWaitingGuest(t *testing.T) {
	w := newWorld(t, "h3", "h1", "h2", "h3")
	w.upgrade(t)
	protectOn(t, w, core.Order{Domain: "db", Mode: core.Buffer}, "h1", "h2")
	protectOn(t, w, core.Order{Domain: "web", Mode: core.ModeRestart, Disks: true, After: []string{"db"}}, "h1", "h2")
	w.set(func() { w.live["h1"], w.dead["h1"] = silent, true })
	w.nodes["h3"].server.View = func() core.View {
		v := w.view()
		v.HostSilence = func(string) time.Duration { return time.Minute }
		return v
	}
	c := w.client("h3")
	status, err := c.Status(t.Context())
	check.Must(t, err)
	web, err := status.Guest("web")
	check.Must(t, err)
	if web.Phase == core.Protected || !strings.Contains(web.Waiting, "waits for db") {
		t.Errorf("got phase %s and %q, want a guest that waits for db", web.Phase, web.Waiting)
	}
	if health, _ := status.Health("web"); len(health.Missing) == 0 {
		t.Errorf("got %+v, want a guest that status --wait waits for", health)
	}
	if e, err := client.Get[core.Explanation](t.Context(), c, "/v1/protections/web/explain"); e.Phase != web.Phase {
		t.Errorf("explain: got phase %q, %v, want %s", e.Phase, err, web.Phase)
	}
	if metrics, err := client.Get[apiv1.Octets](t.Context(), c, "/metrics"); !strings.Contains(string(metrics), `domain="web",phase="recovering"`) {
		t.Errorf("metrics: got %s, %v, want web as recovering", metrics, err)
	}
	var started core.Protection
	check.Must(t, c.Do(t.Context(), http.MethodPost, "/v1/protections/web/failover", apiv1.FailoverRequest{}, &started))
	if started.Phase != core.Recovering || started.Primary != "h2" {
		t.Errorf("got %s on %s after a start, want recovering on h2", started.Phase, started.Primary)
	}
}
