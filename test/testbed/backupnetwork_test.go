package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/lab"
)

// These scripts give a host's bridge an uplink that has a carrier but leads nowhere, like a switch port that lacks the
// guest's VLAN, and undo that.
const (
	plugWrongPort = "ip link add wrong up master br0 type veth peer name wrong-port && ip link set wrong-port up && " +
		"ip link set eth1 nomaster"
	plugRightPort = "ip link set eth1 master br0 && ip link del wrong"
)

// TestBackupHostInAnotherNetwork checks the warning about a backup host that clients cannot reach. It uses two hosts,
// because the replica would move to a third. The client keeps sending, because only its traffic shows which of the two
// hosts is in the wrong network.
func TestBackupHostInAnotherNetwork(t *testing.T) {
	b, c := ownGuest(t, Options{Hosts: 2, Kind: lab.Stock, Config: slowHosts})
	protectedNow(t, b)
	onHost(t, b, "h2", plugWrongPort)
	await(t, b, "g1 is degraded", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return strings.Contains(g.Degraded, "a failover to h2 would make it unreachable: br0 receives none of the probes")
	})
	awaitAlarm(t, b, alarm.Degraded)
	onHost(t, b, "h2", plugRightPort)
	await(t, b, "g1 is fully protected", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g.Degraded == "" })
	verdict(t, c)
	tell(t, b, "h1", "unprotect", "g1")
}
