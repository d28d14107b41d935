package testbed

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestLostAddress removes a host's address, as an expired DHCP lease or a renumbered network would. The other hosts
// keep using the old address, and print advice until it is back. Restarting hamgr does not clear the report.
func TestLostAddress(t *testing.T) {
	b := use(t)
	h3 := func(what string, ok func(apiv1.NodeStatus) bool) (found apiv1.NodeStatus) {
		t.Helper()
		await(t, b, "h3 "+what, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return s.Leader != "" && slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
				found = n
				return n.Name == "h3" && n.State == "alive" && ok(n)
			})
		})
		return found
	}
	awaitOn(t, b, "h3", "test -s "+DataDir+"/address.yaml")
	onHost(t, b, "h3", "ip addr del 10.77.0.3/24 dev eth0 && ip addr add 192.168.7.3/24 dev eth0")
	lost := h3("has lost its address", func(n apiv1.NodeStatus) bool {
		return strings.Contains(n.Problem, "10.77.0.3 is gone from eth0, which has 192.168.7.3") && strings.Contains(n.Problem, "hamgr node set-address")
	})
	onHost(t, b, "h3", "systemctl restart hamgr")
	if n := h3("is restarted", func(n apiv1.NodeStatus) bool { return n.RunID != lost.RunID }); n.Problem != lost.Problem {
		t.Errorf("after a restart: got the problem %q, want %q", n.Problem, lost.Problem)
	}
	onHost(t, b, "h3", "ip addr del 192.168.7.3/24 dev eth0; ip addr add 10.77.0.3/24 dev eth0")
	h3("has its address again", func(n apiv1.NodeStatus) bool { return n.Problem == "" })
	onHost(t, b, "h3", "test $(ip -4 -o addr show dev eth0 | wc -l) = 1")
}

// TestSetAddress changes the address of a protected guest's host, and changes it back with a token. The guest's clients
// lose nothing, and the guest is protected again after each change.
func TestSetAddress(t *testing.T) {
	b, c := protectedGuest(t)
	at := protectedNow(t, b).Primary
	first := b.Host(at).IP
	other := first + "0"
	onHost(t, b, at, "ip addr add "+other+"/24 dev eth0")
	for _, addr := range []string{other, first} {
		args := []string{"node", "set-address", addr, "--identity", identityDir + at}
		if addr == first { // A host that is not a manager needs a token.
			manager := protectedNow(t, b).Backup
			token, err := b.token(t.Context(), manager, at)
			must(t, err)
			args = append(args, "--token", token)
		}
		order(t, b, at, args...)
		await(t, b, at+" at "+addr, func(s apiv1.Status, g *apiv1.ProtectionStatus) bool {
			return g != nil && g.Phase == core.Protected && slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
				return n.Name == at && n.Addr == addr && n.State == "alive" && n.Manager
			})
		})
		waitAnswers(t, c, 20)
	}
	onHost(t, b, at, "ip addr del "+other+"/24 dev eth0")
	verdict(t, c)
}
