package preflight

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/shell"
)

// checkInterfaces checks that this host has the bridges, networks and network filters of the guest's interfaces.
func checkInterfaces(c *libvirt.Connect, d *libvirtxml.Domain) (found finding.List, err error) {
	for _, nic := range guestxml.Devices(d).Interfaces {
		source, sourceErr := checkSource(c, nic.Source)
		filter, filterErr := checkFilter(c, nic.FilterRef)
		if err := errors.Join(sourceErr, filterErr); err != nil {
			return nil, err
		}
		found = slices.Concat(found, source, filter)
	}
	return found.Sorted(), nil
}

// checkSource checks the bridge or the libvirt network that an interface is attached to.
func checkSource(c *libvirt.Connect, source *libvirtxml.DomainInterfaceSource) (finding.List, error) {
	switch {
	case source != nil && source.Bridge != nil:
		_, err := netlink.LinkByName(source.Bridge.Bridge)
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			return finding.List{finding.Block(finding.NetworkMissing,
				"there is no bridge %s, which the guest is attached to", source.Bridge.Bridge).
				Advise("create a bridge with that name")}, nil
		}
		return nil, err
	case source != nil && source.Network != nil:
		return checkNetwork(c, source.Network.Network, source.Network.PortGroup)
	}
	return nil, nil
}

// checkNetwork checks that a libvirt network is active and has the port group, if one is given. libvirt ignores an
// unknown port group, which would put the guest into the wrong VLAN.
func checkNetwork(c *libvirt.Connect, name, portGroup string) (finding.List, error) {
	network, active, err := lookupNetwork(c, name)
	isPortGroup := func(g libvirtxml.NetworkPortGroup) bool { return g.Name == portGroup }
	switch {
	case virt.HasCode(err, libvirt.ERR_NO_NETWORK):
		return finding.List{finding.Block(finding.NetworkMissing,
			"libvirt has no network %s, which the guest is attached to", name).
			Advise("define and start it (virsh net-define)")}, nil
	case err != nil:
		return nil, err
	case !active:
		return finding.List{finding.Block(finding.NetworkMissing,
			"libvirt's network %s, which the guest is attached to, is not active", name).
			Advise("run virsh net-start %s", shell.Arg(name))}, nil
	case portGroup != "" && !slices.ContainsFunc(network.PortGroups, isPortGroup):
		return finding.List{finding.Block(finding.NetworkMissing,
			"libvirt's network %s has no port group %s, which the guest's interface uses", name, portGroup).
			Advise("add it as on the guest's host (virsh net-update %s add portgroup --live --config)",
				shell.Arg(name))}, nil
	}
	return nil, nil
}

func checkFilter(c *libvirt.Connect, ref *libvirtxml.DomainInterfaceFilterRef) (finding.List, error) {
	if ref == nil {
		return nil, nil
	}
	filter, err := c.LookupNWFilterByName(ref.Filter)
	if virt.HasCode(err, libvirt.ERR_NO_NWFILTER) {
		return finding.List{finding.Block(finding.NetworkMissing,
			"libvirt has no network filter %s, which the guest's interface uses", ref.Filter).
			Advise("copy it from the guest's host (virsh nwfilter-dumpxml %s, then virsh nwfilter-define)",
				shell.Arg(ref.Filter))}, nil
	}
	if err == nil {
		filter.Free()
	}
	return nil, err
}

// lookupNetwork returns the definition of a libvirt network. If there is none, the error has the code ERR_NO_NETWORK.
func lookupNetwork(c *libvirt.Connect, name string) (def libvirtxml.Network, active bool, err error) {
	network, err := c.LookupNetworkByName(name)
	if err != nil {
		return def, false, err
	}
	defer network.Free()
	text, err := network.GetXMLDesc(0)
	if err == nil {
		active, err = network.IsActive()
	}
	if err == nil {
		err = def.Unmarshal(text)
	}
	return def, active, err
}

// HostLocalNetworks returns the guest's libvirt networks that exist separately on each host: the isolated, NATed and
// routed ones. Connections through them break when the guest moves, because the new host has another address, and does
// not have the old host's NAT state.
func HostLocalNetworks(ctx context.Context, h *virt.Host, i virt.Info) ([]string, error) {
	return virt.Query(ctx, h, "read the networks of "+i.Name, func(c *libvirt.Connect) (names []string, err error) {
		for _, nic := range guestxml.Devices(i.Domain).Interfaces {
			networks, err := networksOf(c, nic.Source)
			if err != nil {
				return nil, err
			}
			for _, n := range networks {
				isLocal := n.Forward == nil || slices.Contains([]string{"", "nat", "route", "open"}, n.Forward.Mode)
				if isLocal && !slices.Contains(names, n.Name) {
					names = append(names, n.Name)
				}
			}
		}
		return names, nil
	})
}

// networksOf returns the libvirt networks that an interface uses, whether it names the network or only its bridge.
func networksOf(c *libvirt.Connect, source *libvirtxml.DomainInterfaceSource) (found []libvirtxml.Network, err error) {
	var names []string
	switch {
	case source != nil && source.Network != nil:
		names = []string{source.Network.Network}
	case source != nil && source.Bridge != nil:
		// libvirt may have been installed without its network driver.
		if names, err = c.ListNetworks(); err != nil && !virt.HasCode(err, libvirt.ERR_NO_SUPPORT) && !noNetworkDaemon(err) {
			return nil, fmt.Errorf("list the networks: %w", err)
		}
	}
	for _, name := range names {
		network, _, err := lookupNetwork(c, name)
		switch {
		case source.Bridge != nil && virt.HasCode(err, libvirt.ERR_NO_NETWORK): // It has just been removed.
		case err != nil:
			return nil, fmt.Errorf("read network %s: %w", name, err)
		case source.Bridge == nil && network.Forward != nil && network.Forward.Mode == "bridge" && network.Bridge != nil:
			bridge := libvirtxml.DomainInterfaceSourceBridge{Bridge: network.Bridge.Name} // It may be another network's.
			return networksOf(c, &libvirtxml.DomainInterfaceSource{Bridge: &bridge})
		case source.Bridge == nil, network.Bridge != nil && network.Bridge.Name == source.Bridge.Bridge:
			found = append(found, network)
		}
	}
	return found, nil
}

// BridgeOfNetwork returns the bridge that a libvirt network has on this host, or "" if there is no such network.
func BridgeOfNetwork(ctx context.Context, h *virt.Host, name string) (string, error) {
	return virt.Query(ctx, h, "read network "+name, func(c *libvirt.Connect) (string, error) {
		network, _, err := lookupNetwork(c, name)
		switch {
		case virt.HasCode(err, libvirt.ERR_NO_NETWORK):
			return "", nil
		case err != nil || network.Bridge == nil:
			return "", err
		}
		return network.Bridge.Name, nil
	})
}

// noNetworkDaemon reports whether a modular libvirt could not connect to virtnetworkd, which bridges do not need.
func noNetworkDaemon(err error) bool {
	return virt.HasCode(err, libvirt.ERR_SYSTEM_ERROR) && strings.Contains(err.Error(), "virtnetworkd")
}

// checkOtherDomains checks that no other domain of this host has the guest's UUID, and that no active domain has one of
// the guest's MAC addresses on the same bridge.
func checkOtherDomains(c *libvirt.Connect, d *libvirtxml.Domain) (found finding.List, err error) {
	if other, err := c.LookupDomainByUUIDString(d.UUID); err == nil {
		name, err := other.GetName()
		other.Free()
		if err == nil && name != d.Name {
			return finding.List{finding.Block(finding.UUIDInUse, "its domain %s has the guest's UUID %s", name, d.UUID).
				Advise("if it is a clone, give it a new UUID or undefine it (virsh undefine %s)", shell.Arg(name))}, nil
		}
	}
	bridgeByMAC := map[string]string{}
	for _, nic := range guestxml.Devices(d).Interfaces {
		if nic.MAC != nil {
			bridgeByMAC[nic.MAC.Address] = localBridge(c, nic.Source)
		}
	}
	others, err := otherActiveDomains(c, d.UUID)
	for _, other := range others {
		for _, nic := range virt.NICsOf(other) {
			if nic.Bridge != "" && nic.Bridge == bridgeByMAC[nic.MAC] {
				found = append(found, finding.Block(finding.MACInUse,
					"its domain %s is running with the guest's MAC address %s", other.Name, nic.MAC).
					Advise("change the address of one of them (virsh edit)"))
			}
		}
	}
	return found.Sorted(), err
}

// otherActiveDomains returns the XML of the active domains, except the one with the given UUID. It skips domains whose
// XML cannot be read, such as one that has just stopped.
func otherActiveDomains(c *libvirt.Connect, exceptUUID string) (others []*libvirtxml.Domain, err error) {
	err = virt.ForEachDomain(c, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) error {
		if def, err := virt.ParseDomain(d, 0); err == nil && def.UUID != exceptUUID {
			others = append(others, def)
		}
		return nil
	})
	return others, err
}

// localBridge returns the bridge that an interface would be attached to on this host, or "" if that is unknown.
func localBridge(c *libvirt.Connect, source *libvirtxml.DomainInterfaceSource) string {
	switch {
	case source != nil && source.Bridge != nil:
		return source.Bridge.Bridge
	case source != nil && source.Network != nil:
		if network, _, err := lookupNetwork(c, source.Network.Network); err == nil && network.Bridge != nil {
			return network.Bridge.Name
		}
	}
	return ""
}
