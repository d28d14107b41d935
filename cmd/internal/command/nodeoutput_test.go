package command

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRoleNamesFaultyParts(t *testing.T) {
	n := apiv1.NodeStatus{Faulty: []core.PartKind{core.NetworkPart, core.StatePart}}
	if got, want := roleCell(n), ", faulty network, faulty state disk"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end with %q", got, want)
	}
}
