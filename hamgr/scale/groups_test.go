package scale

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestDrainingWhenApplied checks that a guest is reported as draining only once its host sends new flows to the copy.
// The copy then serves every client that connects after the report.
func TestDrainingWhenApplied(t *testing.T) {
	before, after := make([]int, core.ScaleSlots), make([]int, core.ScaleSlots)
	for i := range after {
		after[i] = 1
	}
	g := core.ScaleGroup{Name: "fw", Serve: []int{1}, Slots: after, Before: before, Announced: true,
		Members: []core.ScaleMember{
			{Domain: "fw1", Node: "h1", Phase: core.MemberRuns, Draining: true, Leaving: true},
			{Domain: "fw2", Node: "h2", Phase: core.MemberRuns},
		}}

	for _, c := range []struct {
		what     string
		applied  []int
		draining bool
		share    int // of fw2
		waits    string
	}{
		{"the tables are those from before", before, false, 0, "h1 has not applied the change yet"},
		{"the tables have changed", after, true, 100, ""},
		{"the host is older, and does not say", nil, true, 100, ""},
	} {
		out := describe(core.State{}, g, map[string]map[string]apiv1.ScaleStats{
			"h1": {"fw1": {Slots: c.applied}}, "h2": {"fw2": {Slots: after}},
		})
		if out.Members[0].Draining != c.draining || out.Members[1].Share != c.share || out.Waits != c.waits {
			t.Errorf("%s: got %+v, want draining %v, share %v and waits %q", c.what, out, c.draining, c.share, c.waits)
		}
	}
}
