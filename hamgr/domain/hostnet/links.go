package hostnet

import (
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// This file answers questions about the host's bridges. A tap is the host's end of a guest's network interface, and an
// uplink is a port of a bridge that leads to other hosts.

// linkList is a snapshot of the host's network devices.
type linkList []netlink.Link

func listLinks() (linkList, error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil, fmt.Errorf("list the network devices: %w", err)
	}
	return links, nil
}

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

// masterOf returns the device that a link is attached to, or nil. The link may be nil.
func (links linkList) masterOf(link netlink.Link) netlink.Link {
	return links.find(func(a *netlink.LinkAttrs) bool { return link != nil && a.Index == link.Attrs().MasterIndex })
}

// LinkSeparator separates the names in a list of links. A name cannot contain a space.
const LinkSeparator = " and "

// String joins the names of the links for a message.
func (links linkList) String() string {
	var names []string
	for _, l := range links {
		names = append(names, l.Attrs().Name)
	}
	return strings.Join(names, LinkSeparator)
}

// isBridge reports whether a link exists and is a Linux bridge, as opposed to an Open vSwitch.
func isBridge(link netlink.Link) bool { return link != nil && link.Type() == "bridge" }

// filtersVLANs reports whether a link is a VLAN-aware Linux bridge.
func filtersVLANs(link netlink.Link) bool {
	b, ok := link.(*netlink.Bridge)
	return ok && b.VlanFiltering != nil && *b.VlanFiltering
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

// BridgeOf returns the name of the bridge that a device is attached to, or "" if there is none.
func BridgeOf(dev string) string {
	link, err := netlink.LinkByName(dev)
	if err != nil || link.Attrs().MasterIndex == 0 {
		return ""
	}
	bridge, err := netlink.LinkByIndex(link.Attrs().MasterIndex)
	if err != nil {
		return ""
	}
	return bridge.Attrs().Name
}

// isPlain reports whether a frame that the host sends on a bridge's own device reaches the networks of all its guests.
// On any other bridge, the frame must enter at the guest's tap (input.Inject), which takes longer to set up.
func isPlain(bridge netlink.Link) bool { return isBridge(bridge) && !filtersVLANs(bridge) }
