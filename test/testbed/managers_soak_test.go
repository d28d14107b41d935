//go:build soak

package testbed

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestMostManagersGone: the guest's host and another lose their power for good. The last manager has the replica, and
// goes on with it once it is told.
func TestMostManagersGone(t *testing.T) {
	b, c := ownGuest(t, Options{Hosts: 3})
	p := protectedNow(t, b)
	gone := slices.DeleteFunc(slices.Clone(b.hosts), func(h string) bool { return h == p.Backup })
	for _, h := range gone {
		powerOff(t, b, h)
	}
	await(t, b, "two silent hosts and no leader", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		silent := slices.DeleteFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.State != "silent" })
		return len(silent) == 2 && s.Leader == ""
	})
	order(t, b, p.Backup, "cluster", "recover", "--without", strings.Join(gone, ","))
	waitAnswers(t, c, 20)
	verdict(t, c)
}
