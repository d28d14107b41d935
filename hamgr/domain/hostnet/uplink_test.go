package hostnet

import (
	"fmt"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// uplinkStep changes br0, and says what its uplink then is.
type uplinkStep struct {
	script, device, problem string
	unnoticed               bool // the reader finds the change only when its last result has expired
}

// followUplink runs the steps, and returns the last result.
func followUplink(host bridge.Host, vlan int, steps ...uplinkStep) (got Uplink) {
	host.Helper()
	var r UplinkReader
	for _, step := range steps {
		runScript(host, step.script)
		check.Until(host, fmt.Sprintf("the uplink is as in %+v", step), func() bool {
			if r.readAt = time.Now(); step.unnoticed {
				r.readAt = r.readAt.Add(-uplinkMaxAge)
			}
			var err error
			got, err = r.Read(host.Context(), "br0", vlan)
			return err == nil && got.Device == step.device && got.Problem == step.problem
		})
		if got.Problem != "" && got.Access != (Access{}) {
			host.Errorf("%s: got %+v, want no access", step.script, got)
		}
	}
	return got
}

func wantAccess(host bridge.Host, got Uplink, device string, tag int) {
	host.Helper()
	a := host.Link(device).Attrs()
	want := Access{Index: a.Index, MAC: a.HardwareAddr.String(), Tag: tag, Port: device != "br0"}
	if !got.Bridge || got.Access != want {
		host.Errorf("got %+v, want a bridge with %+v", got, want)
	}
}

const addCable = "ip link add eth1 up type veth peer name switch; ip link set switch up; "

func TestUplinkOfALinuxBridge(t *testing.T) {
	host := bridge.NewHost(t)
	host.Tap("web1", "")
	got := followUplink(host, 0, []uplinkStep{
		{"true", "", "its bridge no longer exists", false},
		{"ip link add br0 up type bridge; ip link add veth1 up master br0 type veth peer name container; " +
			"ip link set web1 address fe:00:00:00:00:01 master br0", "", "br0 has lost its uplink", false},
		{addCable + "ip link set eth1 master br0", "eth1", "", true},
		{"ip link set switch down", "eth1", "eth1 has no carrier", false},
		{"ip link set switch up", "eth1", "", false},
		{"bridge link set dev eth1 state 2", "eth1", "the spanning tree of br0 blocks eth1", false},
		{"ip link set eth1 nomaster", "", "br0 has lost its uplink", false},
		{"ip link set eth1 down master br0", "eth1", "eth1 is set to down", false},
		{"ip link set br0 down", "eth1", "br0 is set to down", false},
		{"ip link set br0 up; ip link add eth2 up master br0 type veth peer name spare; ip link set spare up",
			"eth1 and eth2", "", false},
	}...)
	wantAccess(host, got, "br0", 0)
}

func TestUplinkOfOpenVSwitch(t *testing.T) {
	host, stopDatabase := startOpenVSwitch(t)
	got := followUplink(host, 20, []uplinkStep{
		{addCable + "ovs-vsctl -t 60 add-br br0 -- set bridge br0 datapath_type=netdev -- add-port br0 eth1 trunks=30",
			"", "no uplink of br0 carries VLAN 20", true},
		{"ovs-vsctl -t 60 set port eth1 trunks=20", "eth1", "", true},
		{"ip link set switch down", "eth1", "eth1 has no carrier", false},
		{"ip link set switch up; ip link set br0 down", "eth1", "", false},
	}...)
	if got.Access != (Access{}) {
		t.Errorf("got %+v, want no access while the bridge's own port is down", got)
	}
	wantAccess(host, followUplink(host, 20, uplinkStep{"ip link set br0 up", "eth1", "", true}), "br0", 20)

	const patch = "ovs-vsctl --no-wait del-port eth1 -- add-port br0 p -- set interface p type=patch options:peer=q"
	followUplink(host, 20, uplinkStep{patch, "br0", "", true})

	stopDatabase()
	if got, err := new(UplinkReader).Read(t.Context(), "br0", 20); err == nil {
		t.Errorf("without a database: got %+v, want an error", got)
	}
}

func TestVLANInterfacesShareTheirCable(t *testing.T) {
	links := linkList{
		&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth1", Index: 1}},
		&netlink.Vlan{LinkAttrs: netlink.LinkAttrs{Name: "eth1.20", Index: 2, ParentIndex: 1}},
		&netlink.Vlan{LinkAttrs: netlink.LinkAttrs{Name: "orphan", Index: 3, ParentIndex: 9}},
		&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "pair", Index: 4, ParentIndex: 1}},
	}
	for i, want := range []string{"eth1", "eth1", "orphan", "pair"} {
		if got := links.belowVLAN(links[i]).Attrs().Name; got != want {
			t.Errorf("got %s below %s, want %s", got, links[i].Attrs().Name, want)
		}
	}
}
