//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestBackupHostInAnotherNetwork replaces the uplink of the backup host's bridge with one that has a carrier but leads
// nowhere, like a switch port that lacks the guest's VLAN. Two hosts cannot tell which of them is cut off.
func TestBackupHostInAnotherNetwork(t *testing.T) {
	b, c := wiredGuest(t, 2)
	verdict(t, c)
	protectedNow(t, b)
	onHost(t, b, "h2", "ip link add wrong up master br0 type veth peer name wrong-port && ip link set wrong-port up && "+
		"ip link set eth1 nomaster")
	await(t, b, "g1 is degraded", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return strings.Contains(g.Degraded, "a failover to h2 would make it unreachable: br0 receives none of the probes")
	})
	awaitAlarm(t, b, alarm.Degraded)
	awaitGuestNetwork(t, b, core.HealthUnknown, "h1", "h2")
	onHost(t, b, "h2", "ip link set eth1 master br0 && ip link del wrong")
	await(t, b, "g1 is fully protected", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g.Degraded == "" })
	tell(t, b, "h1", "unprotect", "g1")
}
