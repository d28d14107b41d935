package hostnet

import (
	"fmt"
	"net"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// Access says how the host itself can exchange frames with a guest network.
type Access struct {
	Index int    // of the device
	MAC   string // an address whose frames the bridge does not pass on to guests
	Tag   int    // the VLAN tag that outgoing frames need, or 0
	Port  bool   // the device is a port, so the bridge takes its frames before any protocol receives them
}

// accessAtBridge uses the bridge's own device, which Open vSwitch does not need to be up.
func (s *segment) accessAtBridge() Access {
	a := s.bridge.Attrs()
	if a.Flags&net.FlagUp == 0 {
		return Access{}
	}
	return Access{Index: a.Index, MAC: a.HardwareAddr.String(), Tag: s.vlan}
}

// accessThrough prefers the bridge's own device, whose frames take the same path as those of guests. On a VLAN-aware
// Linux bridge, that device is rarely in the guests' VLANs, so the forwarding port is used instead.
func (s *segment) accessThrough(port netlink.Link) (Access, error) {
	if s.vlan == 0 || !isBridge(s.bridge) {
		return s.accessAtBridge(), nil
	}
	vlans, err := rtnl.BridgeVlanList()
	if err != nil {
		return Access{}, fmt.Errorf("list the VLANs: %w", err)
	}

	access := Access{Index: port.Attrs().Index, MAC: port.Attrs().HardwareAddr.String(), Tag: s.vlan, Port: true}
	for _, v := range vlans[int32(access.Index)] {
		if int(v.Vid) == s.vlan && v.EngressUntag() {
			access.Tag = 0
		}
	}
	return access, nil
}
