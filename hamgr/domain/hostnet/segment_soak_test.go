//go:build soak

package hostnet

import (
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

func TestMain(m *testing.M) {
	lab.Init()
	os.Exit(m.Run())
}

// TestVLANsOverABond runs on a lab host, whose kernel has VLAN-aware bridges and bonds.
func TestVLANsOverABond(t *testing.T) {
	if !labtest.On(lab.UML) {
		t.Setenv(labtest.Only, "^TestVLANsOverABond$")
		labtest.Run(t, lab.UML)
		return
	}
	testBridgeKind(bridge.NewHost(t), false, bridgeKind{
		create: `ip link add br0 up type bridge vlan_filtering 1
			ip link add bond1 type bond mode active-backup miimon 100
			ip link set eth1 down; ip link set eth1 master bond1; ip link set bond1 master br0 up
			bridge vlan del dev bond1 vid 1; bridge vlan add dev bond1 vid 20 pvid untagged`,
		dropVLAN: "bridge vlan del dev bond1 vid 20",
		remove:   "ip link del br0; ip link del bond1",
	})
}
