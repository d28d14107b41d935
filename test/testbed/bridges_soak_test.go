//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/lab"
)

// TestBlockedPorts covers a port that never forwards, a drain, and a failover to a replica whose port is new.
func TestBlockedPorts(t *testing.T) {
	b, c := ownGuest(t, Options{Hosts: 3, Kind: lab.Stock})
	p := protectedNow(t, b)
	sendAsContainer(t, b, p.Primary)
	onHost(t, b, p.Backup, setReplicaPort+"0")
	said, err := b.Hamgr(t.Context(), "h1", "move", "g1", "--yes")
	if t.Log(said); err == nil || !strings.Contains(said, "g1 stays on h1: it would be unreachable on "+p.Backup) {
		t.Fatalf("got %v, want a failed move", err)
	}
	await(t, b, "g1 is degraded", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return strings.Contains(g.Degraded, "blocks port")
	})
	onHost(t, b, p.Backup, setReplicaPort+"3")
	await(t, b, "g1 is fully protected", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g.Degraded == "" })

	spanningTree(t, b, 1500)
	onHost(t, b, p.Backup, "ip link set $(ls /sys/class/net/br0/brif | grep ^hs) nomaster") // as after a restart of the network
	t.Log(order(t, b, "h1", "drain", "h1", "--wait=false", "--yes"))
	runsOn(t, b, p.Backup)
	wantForwarding(t, b, p.Backup)
	waitAnswers(t, c, 20)
	verdict(t, c)

	p = protectedAfter(t, b, p.Generation)
	order(t, b, "h1", "failover", "g1", "--now", "--yes")
	await(t, b, "g1 is reported as unreachable", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g.Stats != nil && strings.HasPrefix(g.Stats.BlockedPort, "it is unreachable on "+p.Backup)
	})
	awaitContainerAt(t, b, p.Backup)
	must(t, b.WaitPing(t.Context(), guestAddr))
}
