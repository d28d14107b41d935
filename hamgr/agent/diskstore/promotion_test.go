package diskstore

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestAlteredCopyWasNotOpenAtAPowerCut(t *testing.T) {
	for _, altered := range []bool{false, true} {
		var c Copy
		c.Role, c.State, c.Info.Altered = core.RoleReplica, core.CopyUnclean, altered
		if got := openAtPowerCut(c); got == altered {
			t.Errorf("altered: %v: got %v, want %v", altered, got, !altered)
		}
	}
}

func TestOnlyAnUncleanReplicaOfItsOwnGenerationWasOpenAtAPowerCut(t *testing.T) {
	for name, test := range map[string]struct {
		role       core.CopyRole
		state      core.CopyState
		generation uint64
		want       bool
	}{
		"an unclean replica":       {role: core.RoleReplica, state: core.CopyUnclean, generation: 5, want: true},
		"a closed replica":         {role: core.RoleReplica, state: core.CopyOutdated, generation: 5},
		"a primary copy":           {role: core.RolePrimary, state: core.CopyUnclean, generation: 5},
		"the copy before a resync": {role: core.RoleReplica, state: core.CopyUnclean, generation: 3},
	} {
		t.Run(name, func(t *testing.T) {
			var c Copy
			c.Role, c.State, c.Position.Generation, c.DirGeneration = test.role, test.state, test.generation, 5
			if got := openAtPowerCut(c); got != test.want {
				t.Errorf("got %t, want %t", got, test.want)
			}
		})
	}
}
