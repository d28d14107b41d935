package hostnet

import (
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
)

func TestBlockedPort(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	host.Tap("vnet0", "br0")
	n := NIC{Tap: "vnet0"}
	for _, step := range []struct{ script, want string }{
		{"true", ""},
		{"bridge link set dev vnet0 state 0", "the spanning tree of br0 blocks port vnet0 (disabled)"},
		{"ip link set br0 down", ""},
		{"ip link set br0 type bridge stp_state 1 forward_delay 3000; ip link set br0 up", "(listening)"},
		{"ip link set vnet0 down", ""},
		{"ip link set vnet0 nomaster up", ""},
	} {
		runScript(host, step.script)
		awaitBlocked(host, n, step.want)
	}
}
