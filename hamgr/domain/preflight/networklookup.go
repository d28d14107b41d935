package preflight

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// lookupNetwork returns the definition of a libvirt network. If there is none, the error has the code ERR_NO_NETWORK.
func lookupNetwork(c *libvirt.Connect, name string) (def libvirtxml.Network, active bool, err error) {
	network, err := c.LookupNetworkByName(name)
	if err != nil {
		return def, false, err
	}
	defer network.Free()

	text, err := network.GetXMLDesc(0)
	if err != nil {
		return def, false, err
	}
	if err := def.Unmarshal(text); err != nil {
		return def, false, fmt.Errorf("parse network %s: %w", name, err)
	}
	active, err = network.IsActive()
	return def, active, err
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
