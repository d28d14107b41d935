package api

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestStalledDiskPreventsAMoveButNotAFailover(t *testing.T) {
	const path = "/v1/protections/web1/failover"
	w := newPlanWorld(t, core.Order{}, "web1")
	w.must(t, core.Part{Kind: core.StoragePart, Name: "/ssd", Health: core.HealthStalled, Replicas: []string{"web1"}}.Report("h2"))
	if err := post(t, w.client("h1"), path, apiv1.FailoverRequest{}, nil); err == nil || !strings.Contains(err.Error(), "/ssd on h2") {
		t.Errorf("got %v for a move, want a refusal that names the disk", err)
	}
	check.Must(t, post(t, w.client("h1"), path, apiv1.FailoverRequest{Now: true}, nil))
}
