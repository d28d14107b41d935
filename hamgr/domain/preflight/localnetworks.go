package preflight

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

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
				if isHostLocal(n) && !slices.Contains(names, n.Name) {
					names = append(names, n.Name)
				}
			}
		}
		return names, nil
	})
}

func isHostLocal(n libvirtxml.Network) bool {
	return n.Forward == nil || slices.Contains([]string{"", "nat", "route", "open"}, n.Forward.Mode)
}

// NetworkRisk returns the risk core.RiskLocalNetwork if any of the guest's interfaces is on a host-local network.
func NetworkRisk(ctx context.Context, h *virt.Host, i virt.Info) finding.List {
	names, err := HostLocalNetworks(ctx, h, i)
	if err != nil {
		return finding.List{
			finding.Block(core.RiskLocalNetwork, "cannot tell whether other hosts have its networks: %v", err).Advise(useBridge),
		}
	}
	return LocalNetworkRisk(names)
}

const useBridge = "attach the guest to a bridge that all hosts have"

// LocalNetworkRisk returns the risk of the host-local networks with these names.
func LocalNetworkRisk(names []string) finding.List {
	if len(names) == 0 {
		return nil
	}
	return finding.List{finding.Block(core.RiskLocalNetwork,
		"the network %s is local to its host, so its clients there cannot reach it after a failover",
		strings.Join(names, " and ")).Advise(useBridge)}
}

// networksOf returns the libvirt networks that an interface uses, whether it names the network or only its bridge.
func networksOf(c *libvirt.Connect, source *libvirtxml.DomainInterfaceSource) (found []libvirtxml.Network, err error) {
	var names []string
	switch {
	case source != nil && source.Network != nil:
		names = []string{source.Network.Network}
	case source != nil && source.Bridge != nil:
		// libvirt may have been installed without its network driver.
		names, err = c.ListNetworks()
		if err != nil && !virt.HasCode(err, libvirt.ERR_NO_SUPPORT) && !noNetworkDaemon(err) {
			return nil, fmt.Errorf("list the networks: %w", err)
		}
	}
	for _, name := range names {
		network, _, err := lookupNetwork(c, name)
		switch {
		case source.Bridge != nil && virt.HasCode(err, libvirt.ERR_NO_NETWORK): // It has just been removed.
		case err != nil:
			return nil, fmt.Errorf("read network %s: %w", name, err)
		case source.Bridge == nil && forwardsToBridge(network): // The bridge may belong to another network.
			bridge := libvirtxml.DomainInterfaceSourceBridge{Bridge: network.Bridge.Name}
			return networksOf(c, &libvirtxml.DomainInterfaceSource{Bridge: &bridge})
		case source.Bridge == nil, network.Bridge != nil && network.Bridge.Name == source.Bridge.Bridge:
			found = append(found, network)
		}
	}
	return found, nil
}

func forwardsToBridge(n libvirtxml.Network) bool {
	return n.Forward != nil && n.Forward.Mode == "bridge" && n.Bridge != nil
}

// noNetworkDaemon reports whether a modular libvirt could not connect to virtnetworkd, which bridges do not need.
func noNetworkDaemon(err error) bool {
	return virt.HasCode(err, libvirt.ERR_SYSTEM_ERROR) && strings.Contains(err.Error(), "virtnetworkd")
}
