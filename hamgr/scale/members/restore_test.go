package members

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestAfterRestore checks that a slot loses its previous owner only if its owner's host may have missed flows.
func TestAfterRestore(t *testing.T) {
	g := group()
	for slot, owner := range g.Slots {
		g.Before[slot] = 1 - owner
	}
	before := slices.Clone(g.Before)
	for host, want := range map[string][]int{"h2": make([]int, core.ScaleSlots), "h3": g.Slots} {
		s := core.State{Protections: map[string]core.Protection{
			"fw2": {Order: core.Order{UUID: "2"}, Owner: core.Owner{Primary: host}},
		}}
		if got := afterRestore(s, g, 0).Before; !slices.Equal(got, want) {
			t.Errorf("fw2 runs on %s: got the previous owners %v, want %v", host, got, want)
		}
	}
	if !slices.Equal(g.Before, before) {
		t.Errorf("the managers' state was modified: got %v, want %v", g.Before, before)
	}
}
