package main

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestPartRecords(t *testing.T) {
	parts := partRecords{"h1": {{Recovered: at(0), Disrupted: []string{"g1"}}}, "h2": {{}}}
	for _, c := range []struct {
		host, guest string
		want        bool
	}{{"h1", "g1", true}, {"h1", "g2", false}, {"h2", "g1", false}} {
		if got := parts.onProbation(c.host, c.guest, at(30_000)); got != c.want {
			t.Errorf("%s for %s: got probation %v, want %v", c.host, c.guest, got, c.want)
		}
	}

	must(t, parts.fault())
	parts["h2"][0].Health = core.HealthStalled
	if parts.fault() == nil {
		t.Error("got no fault for a stalled part, want one")
	}
}
