package hostnet

import (
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// This file answers questions about the host's bridges. A tap is the host's end of a guest's network interface, and an
// uplink is a port of a bridge that leads to other hosts.

// linkList is a snapshot of the host's network devices.
type linkList []netlink.Link

// find returns the first link whose attributes match, or nil.
func (links linkList) find(matches func(*netlink.LinkAttrs) bool) netlink.Link {
	for _, l := range links {
		if matches(l.Attrs()) {
			return l
		}
	}
	return nil
}

// named returns the link with the given name, or nil.
func (links linkList) named(name string) netlink.Link {
	return links.find(func(a *netlink.LinkAttrs) bool { return a.Name == name })
}

// tapAndBridge returns an interface's tap, and the bridge that the tap is attached to. For a detached tap it returns
// the bridge that the tap belongs in. A device that does not exist is nil.
func (links linkList) tapAndBridge(n NIC) (tap, bridge netlink.Link) {
	tap = links.named(n.Tap)
	switch {
	case tap == nil:
		return nil, nil
	case tap.Attrs().MasterIndex == 0:
		return tap, links.named(n.Bridge)
	}
	return tap, links.find(func(a *netlink.LinkAttrs) bool { return a.Index == tap.Attrs().MasterIndex })
}

// uplinks returns the ports of a bridge that may lead to other hosts: all except guestTap and the taps that libvirt or
// hamgr has named. Any other tap counts, because it may belong to a VPN.
func (links linkList) uplinks(bridge netlink.Link, guestTap string) (ports linkList) {
	for _, l := range links {
		name := l.Attrs().Name
		isGuest := name == guestTap || strings.HasPrefix(name, "vnet") || strings.HasPrefix(name, TapPrefix)
		if l.Attrs().MasterIndex == bridge.Attrs().Index && !isGuest {
			ports = append(ports, l)
		}
	}
	return ports
}

// String joins the names of the links for a message.
func (links linkList) String() string {
	var names []string
	for _, l := range links {
		names = append(names, l.Attrs().Name)
	}
	return strings.Join(names, " and ")
}

// isBridge reports whether a link exists and is a Linux bridge, as opposed to an Open vSwitch.
func isBridge(link netlink.Link) bool { return link != nil && link.Type() == "bridge" }

// uplinkProblem returns why a bridge with these uplinks cannot reach other hosts, or "" if one of them is up.
func uplinkProblem(bridge netlink.Link, uplinks linkList) string {
	const up = unix.IFF_UP | unix.IFF_LOWER_UP
	switch {
	case len(uplinks) == 0:
		return noUplinkMessage(bridge.Attrs().Name)
	case slices.ContainsFunc(uplinks, func(l netlink.Link) bool { return l.Attrs().RawFlags&up == up }):
		return ""
	}
	return fmt.Sprintf("%s, the uplink of its bridge %s, is down or has no carrier; "+
		"run ip link set %s up, or check the cable", uplinks, bridge.Attrs().Name, uplinks[0].Attrs().Name)
}

func noUplinkMessage(bridge string) string {
	return fmt.Sprintf("its bridge %s has no uplink; run ip link set DEVICE master %s", bridge, bridge)
}

// GuestBridges returns the names of the bridges that guests use or could use. It omits bridges that have no ports, or
// only the veth devices of containers.
func GuestBridges() (names []string) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil
	}
	for _, bridge := range links {
		isPort := func(l netlink.Link) bool {
			return l.Attrs().MasterIndex == bridge.Attrs().Index && l.Type() != "veth"
		}
		if isBridge(bridge) && slices.ContainsFunc(links, isPort) {
			names = append(names, bridge.Attrs().Name)
		}
	}
	return names
}
