package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestMoveToAFailedPartIsRefused(t *testing.T) {
	w := worldAfter(t, core.Part{Kind: core.StatePart, Name: "/var", Health: core.HealthFailed}.Report("h3"))
	err := w.nodes["h1"].server.checkDestination(t.Context(), w.agreed.Protections["web1"], "h3", false)
	wantError(t, err, apiv1.CodeRefused, (&apiv1.Error{Code: apiv1.CodeRefused}).ExitCode(), "/var on h3 has failed")
}

func TestMoveThatLosesTheReplicaNeedsConsent(t *testing.T) {
	for consent, refused := range map[*core.Consent]bool{{}: true, {All: core.Harm{NoReplica: true}}: false, nil: false} {
		w := newPlanWorld(t, core.Order{}, "web1")
		for host, version := range map[string]string{"h1": "10.0.0", "h2": "11.1.0", "h3": "10.0.0"} {
			w.nodes[host].agent.room = &apiv1.Room{QEMUVersion: version}
		}
		_, err := w.client("h2").Failover(t.Context(), "web1", apiv1.FailoverRequest{Consent: consent}, false)
		if refused {
			wantError(t, err, apiv1.CodeRefused, 1, "web1 stays on h1", "hamgr move web1 h2 --allow-no-replica")
		}
		if got := w.agreed.Protections["web1"].Moving; got == refused {
			t.Errorf("with the consent %+v: got moving = %v (%v), want %v", consent, got, err, !refused)
		}
	}
}

func TestConsentIsCheckedAgainstAPlan(t *testing.T) {
	w := newPlanWorld(t, core.Order{}, "web1")
	server, p := w.nodes["h1"].server, w.agreed.Protections["web1"]
	if err := server.checkConsent(t.Context(), p, "h9", apiv1.FailoverRequest{Consent: &core.Consent{}}); err == nil {
		t.Error("got no error without a plan, want that of the plan")
	}
	check.Must(t, server.checkConsent(t.Context(), p, "h9", apiv1.FailoverRequest{Consent: &core.Consent{}, Now: true}))
}
