package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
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
