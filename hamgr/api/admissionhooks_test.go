package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// worldWithHooks is a riskyWorld in which the given hosts have a hook.
func worldWithHooks(t *testing.T, hosts ...string) *world {
	w := riskyWorld(t)
	for _, host := range hosts {
		w.nodes[host].agent.hookRisks = finding.List{finding.Block(core.RiskHooks, "a hook on %s", host).Advise("fix it")}
	}
	return w
}

func TestHookOnAnyHostNeedsConsent(t *testing.T) {
	for want, hosts := range map[string][]string{
		"a hook on h1 (hooks)": {"h1"}, "a hook on h3 (hooks)": {"h3"}, "a hook on h2; likewise on h3 (hooks)": {"h2", "h3"},
	} {
		w := worldWithHooks(t, hosts...)
		_, err := w.protectWeb1(t.Context(), "")
		wantError(t, err, apiv1.CodeRefused, 1, want, "fix it; or pass --accept hooks")
		_, err = w.protectWeb1(t.Context(), "", core.RiskHooks)
		check.Must(t, err)
	}
}

func TestHostThatCannotListItsHooksPreventsNoProtection(t *testing.T) {
	w := worldWithHooks(t, "h3")
	w.nodes["h3"].failRoutes(t, "/v1/agent/hook-risks")
	_, err := w.protectWeb1(t.Context(), "")
	check.Must(t, err)
}

func TestHookIsNoRiskForANetworkFunction(t *testing.T) {
	w := worldWithHooks(t, "h2")
	a := &admission{Server: w.nodes["h2"].server, st: w.agreed, info: apiv1.DomainInfo{Function: true}}
	if err := a.findHooks(t.Context()); err != nil || a.ofHooks != nil {
		t.Errorf("got %+v (%v), want no risk", a.ofHooks, err)
	}
}

func TestHostsAreNotAskedForHooksInRestartMode(t *testing.T) {
	w := worldWithHooks(t, "h2")
	a := &admission{Server: w.nodes["h2"].server, st: w.agreed}
	a.p.Mode = core.ModeRestart
	if err := a.findHooks(t.Context()); err != nil || a.ofHooks != nil {
		t.Errorf("got %+v (%v), want no risk", a.ofHooks, err)
	}
}

func TestHookNeedsConsentWhenAGuestLeavesRestartMode(t *testing.T) {
	w := worldWithHooks(t, "h3")
	_, err := w.protectWeb1(t.Context(), core.ModeRestart)
	check.Must(t, err)
	_, err = w.client("h3").Change(t.Context(), "web1", apiv1.ChangeRequest{Mode: core.Buffer}, false)
	if got := apiv1.AsError(err).Accept; got != core.RiskHooks {
		t.Errorf("got %v, want a refusal for the hook", err)
	}
}
