//go:build soak

package hostnet

import (
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

// TestUplinkOverABond runs on a lab host, whose kernel has VLAN-aware bridges and bonds.
func TestUplinkOverABond(t *testing.T) {
	if !labtest.On(lab.UML) {
		t.Setenv(labtest.Only, "^TestUplinkOverABond$")
		labtest.Run(t, lab.UML)
		return
	}
	host := bridge.NewHost(t)
	got := followUplink(host, 20, []uplinkStep{
		{`ip link add br0 up type bridge vlan_filtering 1
			ip link add bond1 type bond mode active-backup miimon 100
			for n in 1 2; do
				ip link add eth$n type veth peer name switch$n; ip link set eth$n master bond1; ip link set switch$n up
			done
			ip link set bond1 master br0 up`, "", "no uplink of br0 carries VLAN 20", true},
		{"bridge vlan add dev bond1 vid 20", "bond1", "", true},
		{"ip link set switch1 down; ip link set switch2 down", "bond1", "bond1 has no carrier", false},
		{"ip link set switch2 up", "bond1", "", false},
	}...)
	wantAccess(host, got, "bond1", 20)

	got = followUplink(host, 20, uplinkStep{"bridge vlan add dev bond1 vid 20 pvid untagged", "bond1", "", true})
	wantAccess(host, got, "bond1", 0)
}
