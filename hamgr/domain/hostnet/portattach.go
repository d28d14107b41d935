package hostnet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// attach adds a tap to a Linux bridge. If the port cannot be configured, the tap stays detached, because the guest
// would be in the wrong network.
func (p Port) attach(tap netlink.Link, bridgeName string) error {
	bridge, err := netlink.LinkByName(bridgeName)
	if err != nil {
		return err
	}
	if p.mainVLAN() != 0 && !filtersVLANs(bridge) {
		return fmt.Errorf("the guest is in VLAN %d, but vlan_filtering is off", p.mainVLAN())
	}
	if err := netlink.LinkSetMaster(tap, bridge); err != nil {
		return err
	}
	if err := p.configure(tap); err != nil {
		return errors.Join(err, netlink.LinkSetNoMaster(tap))
	}
	return nil
}

func (p Port) configure(tap netlink.Link) error {
	if p.mainVLAN() != 0 {
		if err := p.setVLANs(tap); err != nil {
			return err
		}
	}
	if p.Isolated {
		return netlink.LinkSetIsolated(tap, true)
	}
	return nil
}

// setVLANs replaces the default VLAN of a new port.
func (p Port) setVLANs(tap netlink.Link) error {
	const self, master = false, true // The settings are for the bridge, and not for the tap's own driver.
	const pvid, untagged = true, true

	current, err := rtnl.BridgeVlanList()
	if err != nil {
		return fmt.Errorf("list the VLANs: %w", err)
	}
	for _, v := range current[int32(tap.Attrs().Index)] {
		if err := netlink.BridgeVlanDel(tap, v.Vid, !pvid, !untagged, self, master); err != nil {
			return fmt.Errorf("remove VLAN %d: %w", v.Vid, err)
		}
	}

	if p.VLAN != 0 {
		if err := netlink.BridgeVlanAdd(tap, uint16(p.VLAN), pvid, untagged, self, master); err != nil {
			return fmt.Errorf("add VLAN %d: %w", p.VLAN, err)
		}
	}
	for _, id := range parseVLANs(p.Trunk) {
		if err := netlink.BridgeVlanAdd(tap, uint16(id), id == p.VLAN, !untagged, self, master); err != nil {
			return fmt.Errorf("add VLAN %d to the trunk: %w", id, err)
		}
	}
	return nil
}

// addPortArgs returns the arguments with which ovs-vsctl adds a tap to its bridge, in the right VLANs.
func addPortArgs(n NIC) []string {
	p := n.Port
	args := []string{"add-port", n.Bridge, n.Tap}
	if p.VLAN != 0 {
		args = append(args, fmt.Sprint("tag=", p.VLAN))
	}
	switch {
	case p.Trunk == "":
		return args
	case slices.Contains(parseVLANs(p.Trunk), p.VLAN):
		args = append(args, "vlan_mode=native-tagged")
	case p.VLAN != 0:
		args = append(args, "vlan_mode=native-untagged")
	}
	return append(args, "trunks="+p.Trunk)
}

// attachToOpenVSwitch adds a tap to its bridge as libvirt does, unless it is a port already.
func attachToOpenVSwitch(n NIC) error {
	args := slices.Concat([]string{"--may-exist"}, addPortArgs(n), []string{"--", "set", "Interface", n.Tap,
		"external-ids:iface-status=active", fmt.Sprintf("external-ids:attached-mac=%q", n.MAC)})
	if n.Port.Interface != "" {
		args = append(args, fmt.Sprintf("external-ids:iface-id=%q", n.Port.Interface))
	}
	_, err := vsctl(context.Background(), args...)
	return err
}
