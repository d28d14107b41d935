package cluster

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRoleTellsDrainingFromDrained(t *testing.T) {
	for want, left := range map[string][]string{"agent, drained": nil, "agent, draining": {"web1 is moving"}} {
		n := apiv1.NodeStatus{Node: core.Node{Drained: true}, Verdict: apiv1.HostVerdict{Left: left}}
		if got := roleCell(n); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestManagerListAdvisesNothingThatNeedsALeaderWithoutOne(t *testing.T) {
	n := newNode(t)
	for _, stale := range []*apiv1.Stale{nil, {Reason: "no leader"}} {
		n.Answers["GET /v1/managers"] = []any{apiv1.Managers{Stale: stale}}
		if _, _, errOut := n.Hamgr(t, "manager", "list"); strings.Contains(errOut, "manager auto") != (stale == nil) {
			t.Errorf("got %q with %v", errOut, stale)
		}
	}
}

func TestHostInServiceIsNotDraining(t *testing.T) {
	if got := roleCell(apiv1.NodeStatus{Verdict: apiv1.HostVerdict{Left: []string{"web1"}}}); got != "agent" {
		t.Errorf("got %q, want only the role", got)
	}
}
