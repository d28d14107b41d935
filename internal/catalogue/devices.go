package catalogue

import (
	"fmt"
	"net"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// device is a network device of this host.
type device struct {
	name           string
	index          int
	master, parent int // the bridge that it is a port of, and the device that it is a VLAN or the like of
	up             bool
	bridge         bool // a Linux bridge
	guestTap       bool
	addresses      []net.IP // without link-local ones
	gateway        bool     // a route leads to a router through it
}

type devices []device

// libvirtTapByte is the first byte of the address of a guest's tap.
const libvirtTapByte = 0xfe

// hostDevices returns the devices in the caller's network namespace.
func hostDevices() (list devices, err error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil, fmt.Errorf("list the network devices: %w", err)
	}
	addresses, err := rtnl.AddrList(nil)
	if err != nil {
		return nil, fmt.Errorf("list the addresses: %w", err)
	}
	routes, err := rtnl.RouteList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the routes: %w", err)
	}

	for _, link := range links {
		list = append(list, describe(link, addresses, routes))
	}
	return list, nil
}

func describe(link netlink.Link, addresses []netlink.Addr, routes []netlink.Route) device {
	a := link.Attrs()
	d := device{
		name: a.Name, index: a.Index, master: a.MasterIndex, up: a.Flags&net.FlagUp != 0,
		bridge:   link.Type() == "bridge",
		guestTap: link.Type() == "tuntap" && slices.Index(a.HardwareAddr, libvirtTapByte) == 0,
	}
	if a.NetNsID < 0 { // Otherwise the index is that of a device in another namespace.
		d.parent = a.ParentIndex
	}

	for _, address := range addresses {
		if address.LinkIndex == d.index && !address.IP.IsLinkLocalUnicast() {
			d.addresses = append(d.addresses, address.IP)
		}
	}
	isHop := func(hop *netlink.NexthopInfo) bool { return hop.LinkIndex == d.index }
	d.gateway = slices.ContainsFunc(routes, func(r netlink.Route) bool {
		return r.LinkIndex == d.index && (r.Gw != nil || r.Via != nil) || slices.ContainsFunc(r.MultiPath, isHop)
	})
	return d
}

func (list devices) where(matches func(device) bool) devices {
	return slices.DeleteFunc(slices.Clone(list), func(d device) bool { return !matches(d) })
}
