package api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// TestHostDecidesAboutAFault checks that any node forwards a fault to its host, which injects it only if the request names
// all affected guests.
func TestHostDecidesAboutAFault(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.must(t, core.Command{Kind: core.Protect, Domain: "web1", Protection: &core.Protection{Order: core.Order{Domain: "web1", UUID: "u"}, Owner: core.Owner{Primary: "h2"}}})
	w.nodes["h2"].agent.seen = []core.GuestReport{{Domain: "db7", Running: true}, {Domain: "gone"}}
	var began []string
	for name, n := range w.nodes {
		n.server.injector = injector{now: func(context.Context) (catalogue.State, error) { return catalogue.State{Fault: "reboot"}, nil },
			begin: func(_ context.Context, f catalogue.Fault, s catalogue.Site, lasts time.Duration) error {
				began = append(began, name+" "+f.Name+" "+s.Domain+" "+lasts.String()+" "+s.Addr)
				return nil
			}}
	}

	var c apiv1.Chaos
	if err := w.client("h3").Do(t.Context(), http.MethodGet, "/v1/nodes/h2/chaos", nil, &c); err != nil || c.Node != "h2" || !slices.Equal(c.Guests, []string{"db7", "web1"}) || c.Fault != "reboot" {
		t.Errorf("got %+v (%v), want the fault reboot on h2, with db7 and web1", c, err)
	}

	for _, x := range []struct {
		order apiv1.ChaosOrder
		want  string // part of the error
	}{
		{apiv1.ChaosOrder{Fault: "hamgr-killed", Named: []string{"web1"}}, "would also affect db7"},
		{apiv1.ChaosOrder{Fault: "qemu-killed", Guest: "db7", Named: []string{"web1"}}, "would also affect db7"},
		{apiv1.ChaosOrder{Fault: "qemu-killed", Named: []string{"web1"}}, "would also affect"},
		{apiv1.ChaosOrder{Fault: "qemu-killed", Guest: "web1", Named: []string{"web1"}}, ""},
		{apiv1.ChaosOrder{Fault: "rm -rf /", Named: []string{"web1", "db7"}}, "unknown host fault"},
		{apiv1.ChaosOrder{Fault: "disk-full", LastsMS: 1000, Named: []string{"web1", "db7"}}, "unknown host fault"},
		{apiv1.ChaosOrder{Fault: "planned-failover", Guest: "web1", Named: []string{"web1", "db7"}}, "unknown host fault"},
		{apiv1.ChaosOrder{Fault: "management-network-cut", LastsMS: 3600_000, Named: []string{"web1", "db7"}}, "must be between"},
		{apiv1.ChaosOrder{Fault: "management-network-cut", LastsMS: 2000, Named: []string{"web1", "db7"}}, ""},
	} {
		x.order.Campaign = "a"
		err := w.client("h1").Do(t.Context(), http.MethodPost, "/v1/nodes/h2/chaos", x.order, nil)
		if (err == nil) != (x.want == "") || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%+v: got %v, want the error %q", x.order, err, x.want)
		}
	}
	if want := []string{"h2 qemu-killed web1 0s 10.0.0.2", "h2 management-network-cut  2s 10.0.0.2"}; !slices.Equal(began, want) {
		t.Errorf("got the faults %q, want %q", began, want)
	}

	if err := w.client("h1").Do(t.Context(), http.MethodGet, "/v1/nodes/h9/chaos", nil, nil); !isCode(err, apiv1.CodeNotFound) {
		t.Errorf("got %v for an unknown host, want not found", err)
	}
}
