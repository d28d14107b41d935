package api

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// TestOneCampaign checks that a host takes part in only one campaign at a time, because their faults together could
// lose a guest.
func TestOneCampaign(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2")
	began := 0
	w.nodes["h2"].server.injector = injector{now: func(context.Context) (catalogue.State, error) { return catalogue.State{}, nil },
		begin: func(context.Context, catalogue.Fault, catalogue.Site, time.Duration) error { began++; return nil }}
	claims := func(campaign string, over bool) error {
		return w.client("h1").Do(t.Context(), http.MethodPut, "/v1/nodes/h2/chaos", apiv1.ChaosClaim{Campaign: campaign, Over: over}, nil)
	}
	order := apiv1.ChaosOrder{Fault: "hamgr-killed", Campaign: "b"}
	begin := func() error { return w.client("h1").Do(t.Context(), http.MethodPost, "/v1/nodes/h2/chaos", order, nil) }
	if err := errors.Join(claims("a", false), claims("a", false)); err != nil {
		t.Fatal(err)
	}
	if err := claims("b", false); !isCode(err, apiv1.CodeConflict) || !strings.Contains(err.Error(), "operator on h1") {
		t.Errorf("got %v for a second campaign, want a conflict that names the first one's user", err)
	}
	if err := claims("b", true); !isCode(err, apiv1.CodeConflict) {
		t.Errorf("got %v when b ends the claim of a, want a conflict", err)
	}
	if err := begin(); !isCode(err, apiv1.CodeConflict) || began > 0 {
		t.Errorf("got %v and %d faults, want a conflict and no fault", err, began)
	}
	if err := errors.Join(claims("a", true), begin()); err != nil || began != 1 {
		t.Errorf("got %v and %d faults after the claim was released, want one fault", err, began)
	}
}
