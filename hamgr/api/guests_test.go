package api

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestGuests checks that each guest is listed once, on its current host.
func TestGuests(t *testing.T) {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	protected(t, w)
	p := w.agreed.Protections["web1"]
	guest := func(name, node, uuid string, running, protected bool) apiv1.HostGuest {
		return apiv1.HostGuest{Domain: name, Node: node, UUID: uuid, MemoryBytes: 1 << 30, Running: running, Protected: protected}
	}
	w.nodes["h1"].agent.guests = []apiv1.HostGuest{
		guest("web1", "h1", p.UUID, true, false),
		guest("db1", "h1", "u-db1", true, false),
		guest("off", "h1", "u-off", false, false),
	}
	w.nodes["h2"].agent.guests = []apiv1.HostGuest{
		guest("web1", "h2", p.UUID, true, false),    // a copy that is about to be terminated
		guest("db1", "h2", "u-db1", false, false),   // a definition that a migration has left behind
		guest("off", "h2", "u-other", false, false), // another guest with the same name
	}
	w.nodes["h3"].agent.guests = []apiv1.HostGuest{guest("hidden", "h3", "u-3", true, false)}
	w.nodes["h3"].failRoutes(t, "/v1/agent/guests")

	want := []apiv1.HostGuest{
		guest("db1", "h1", "u-db1", true, false),
		guest("off", "h1", "u-off", false, false),
		guest("off", "h2", "u-other", false, false),
		guest("web1", "h1", p.UUID, true, true),
	}
	want[0].Verdict = apiv1.GuestVerdict{Condition: apiv1.GuestUnprotected, Text: "unprotected", Tone: apiv1.ToneQuiet}

	var got []apiv1.HostGuest
	for limit := time.Now().Add(20 * time.Second); !slices.Equal(got, want) && time.Now().Before(limit); { // A busy host may respond too late.
		got = nil
		if err := w.client("h1").Do(t.Context(), http.MethodGet, "/v1/guests", nil, &got); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
