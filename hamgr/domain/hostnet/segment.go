package hostnet

import (
	"context"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// segment is the part of a bridge that carries one VLAN, or the whole bridge. All checks use this view, so that they
// treat Linux bridges and Open vSwitch alike.
type segment struct {
	bridge netlink.Link
	vlan   int    // 0 for the whole bridge
	tap    string // the guest's tap, if there is one

	attached bool     // the tap is a port of the bridge
	inVLAN   bool     // the tap's port carries the VLAN
	uplinks  linkList // the ports that may lead to other hosts
	excluded linkList // the ports that would be uplinks if they carried the VLAN
	own      linkList // the devices with which the host itself is in the segment
	opaque   bool     // some uplinks cannot be observed, such as patch ports and tunnels of Open vSwitch
}

// segmentOf returns the segment that an interface is in or belongs in, or nil if there is no such bridge.
func (links linkList) segmentOf(ctx context.Context, n NIC) (*segment, error) {
	s := &segment{bridge: links.named(n.Bridge), vlan: n.Port.mainVLAN(), tap: n.Tap}
	if master := links.masterOf(links.named(n.Tap)); isBridge(master) {
		s.bridge = master
	}
	switch {
	case isBridge(s.bridge):
		return s, s.readLinuxBridge(links)
	case isOpenVSwitch(s.bridge):
		return s, s.readOpenVSwitch(ctx, links)
	}
	return nil, nil
}

func (s *segment) name() string { return s.bridge.Attrs().Name }

// readLinuxBridge classifies the ports of the segment's bridge, and finds the host's own devices in the segment.
func (s *segment) readLinuxBridge(links linkList) (err error) {
	var vlans map[int32][]*nl.BridgeVlanInfo
	if s.vlan != 0 {
		if vlans, err = rtnl.BridgeVlanList(); err != nil {
			return err
		}
	}
	for _, l := range links {
		carries, native := s.vlan == 0, s.vlan == 0
		for _, v := range vlans[int32(l.Attrs().Index)] {
			if int(v.Vid) == s.vlan && filtersVLANs(s.bridge) {
				carries, native = true, v.PortVID()
			}
		}
		sub, isVLAN := l.(*netlink.Vlan)
		switch index := s.bridge.Attrs().Index; {
		case l.Attrs().MasterIndex == index:
			s.addPort(l, carries)
		case l == s.bridge && native, isVLAN && sub.ParentIndex == index && sub.VlanId == s.vlan:
			s.own = append(s.own, l)
		}
	}
	return nil
}

// libvirtTapMAC starts the address of a tap whose guest has an address that libvirt has generated.
const libvirtTapMAC = "fe:54:00:"

// addPort classifies a port. A tap that is not known to be a guest's is an uplink, as it may belong to a VPN.
func (s *segment) addPort(port netlink.Link, carriesVLAN bool) {
	switch name := port.Attrs().Name; {
	case name == s.tap:
		s.attached, s.inVLAN = true, carriesVLAN
	case strings.HasPrefix(name, "vnet"), strings.HasPrefix(name, TapPrefix):
	case strings.HasPrefix(port.Attrs().HardwareAddr.String(), libvirtTapMAC):
	case carriesVLAN:
		s.uplinks = append(s.uplinks, port)
	default:
		s.excluded = append(s.excluded, port)
	}
}

// routed reports whether the host has an address in the segment, so that it may be the guest's router.
func (s *segment) routed() (bool, error) {
	for _, l := range s.own {
		addrs, err := rtnl.AddrList(l)
		if err != nil || slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return !a.IP.IsLinkLocalUnicast() }) {
			return err == nil, err
		}
	}
	return false, nil
}
