package api

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestProgressOfAGuestThatIsOffComesFromItsPrimary(t *testing.T) {
	p := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Off}}
	p.Transfer.Host = "h2"
	stats := map[string]map[string]apiv1.Stats{"h1": {"g1": {Seed: &apiv1.SeedProgress{Percent: 40}}}}
	if got, want := guestEntry(core.State{}, p, stats).Seeding(), "copying its disks to h2, 40%"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
