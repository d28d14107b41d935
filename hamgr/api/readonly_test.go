package api

import (
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestQuestionsChangeNothing covers the cluster's state. The test of the same name in test/testbed covers the hosts.
func TestQuestionsChangeNothing(t *testing.T) {
	w := newPlanWorld(t, core.Order{Prefer: "h3"}, "web1")
	idle := running("db1")
	idle.Disks = true
	w.nodes["h1"].agent.domains["db1"], w.nodes["h1"].agent.older = idle, "/srv/db1.raw"
	before, c := w.agreed, w.client("h2")

	for _, work := range []apiv1.Work{{Drain: "h1"}, {Move: "web1", To: "h3"}, {Balance: true}} {
		w.plan(t, work)
	}
	for _, guest := range []string{"web1", "db1"} {
		_, err := c.CheckGuest(t.Context(), guest)
		check.Must(t, err)
	}
	check.Must(t, c.Do(t.Context(), "GET", "/v1/protections/web1/explain", nil, nil))
	for _, step := range []apiv1.PlanStep{
		{Guest: "web1"}, {Guest: "web1", Change: &apiv1.ChangeRequest{MaxPause: 20}},
		{Protect: &apiv1.ProtectRequest{Domain: "db1", LoseNewer: true}},
	} {
		check.Must(t, post(t, c, "/v1/plan-check", step, nil))
	}

	if !reflect.DeepEqual(w.agreed, before) || w.nodes["h1"].agent.older == "" {
		t.Errorf("got the state %+v and the older disks %q, want no change", w.agreed, w.nodes["h1"].agent.older)
	}
}
