package status

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestStatusSaysWhetherTrafficIsUnbuffered(t *testing.T) {
	var p apiv1.ProtectionStatus
	want := func(runID, want string) {
		t.Helper()
		s := apiv1.Status{Nodes: []apiv1.NodeStatus{{Node: core.Node{Name: "h3", RunID: runID}}}}
		if got, _, _ := strings.Cut(describeUnbuffered(p, s), ";"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	want("a/10", "")
	p.Unbuffered = []string{"bfd", "vrrp"}
	want("a/11", "bfd, vrrp")
	want("a/10", "bfd, vrrp (buffered until h3 is upgraded)")
	p.Bypass.Revoked = true
	want("a/11", "bfd, vrrp (buffered to prepare a failover)")
}
