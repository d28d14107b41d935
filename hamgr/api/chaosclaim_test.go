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

// TestOneCampaign: what two do on purpose at the same time could be too much.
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
		t.Errorf("%v", err)
	}
	if err := claims("b", true); !isCode(err, apiv1.CodeConflict) {
		t.Errorf("b ends what a does: %v", err)
	}
	if err := begin(); !isCode(err, apiv1.CodeConflict) || began > 0 {
		t.Errorf("%v, %d", err, began)
	}
	if err := errors.Join(claims("a", true), begin()); err != nil || began != 1 {
		t.Errorf("%v, %d", err, began)
	}
}
