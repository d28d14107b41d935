package hostnet

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// Port is how libvirt configures the bridge port of a tap. The settings come from the guest's definition, its libvirt
// network or its port group.
type Port struct {
	VLAN      int    // the VLAN of the guest's untagged frames, or 0
	Trunk     string // the VLANs in which the guest tags its frames, separated by commas
	Isolated  bool
	Interface string // the ID under which the controller of an Open vSwitch knows the port
}

// parseVLANs returns the numbers in a list that is separated by commas or spaces.
func parseVLANs(list string) (ids []int) {
	for _, field := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		if id, err := strconv.Atoi(field); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// mainVLAN returns the VLAN in which reachability is checked, or 0 if the port has none.
func (p Port) mainVLAN() int { return cmp.Or(p.VLAN, cmp.Or(parseVLANs(p.Trunk)...)) }

// inEachVLAN returns the untagged frames, followed by a tagged copy for each VLAN of a trunk.
func (p Port) inEachVLAN(frames ...[]byte) [][]byte {
	all := slices.Clone(frames)
	for _, id := range parseVLANs(p.Trunk) {
		for _, f := range frames {
			all = append(all, withTag(f, id))
		}
	}
	return all
}

// withTag inserts an IEEE 802.1Q tag into a copy of a frame.
func withTag(frame []byte, vlan int) []byte {
	return slices.Concat(frame[:etherTypeOffset], []byte{0x81, 0, byte(vlan >> 8), byte(vlan)}, frame[etherTypeOffset:])
}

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
	current, err := rtnl.BridgeVlanList()
	if err != nil {
		return fmt.Errorf("list the VLANs: %w", err)
	}
	for _, v := range current[int32(tap.Attrs().Index)] {
		if err := netlink.BridgeVlanDel(tap, v.Vid, false, false, false, true); err != nil {
			return fmt.Errorf("remove VLAN %d: %w", v.Vid, err)
		}
	}

	if p.VLAN != 0 {
		if err := netlink.BridgeVlanAdd(tap, uint16(p.VLAN), true, true, false, true); err != nil {
			return fmt.Errorf("add VLAN %d: %w", p.VLAN, err)
		}
	}
	for _, id := range parseVLANs(p.Trunk) {
		if err := netlink.BridgeVlanAdd(tap, uint16(id), id == p.VLAN, false, false, true); err != nil {
			return fmt.Errorf("add VLAN %d to the trunk: %w", id, err)
		}
	}
	return nil
}

// VLANs returns the VLANs that the port is in. It returns only 0 for a port without VLANs.
func (p Port) VLANs() []int {
	main := p.mainVLAN()
	return append([]int{main}, slices.DeleteFunc(parseVLANs(p.Trunk), func(id int) bool { return id == main })...)
}
