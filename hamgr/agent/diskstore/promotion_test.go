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
