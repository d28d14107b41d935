package virt

import (
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// NICsOf returns the interfaces in a domain's XML that have a named tap device. Only the XML of an active domain
// includes the bridge and the settings that an interface inherits from its libvirt network and port group.
func NICsOf(d *libvirtxml.Domain) (nics []NIC) {
	for _, n := range guestxml.Devices(d).Interfaces {
		if deviceName(n) == "" || n.MAC == nil || !guestxml.HasTap(n) {
			continue
		}
		nic := NIC{
			Tap: n.Target.Dev, MAC: n.MAC.Address, Network: guestxml.NetworkOf(n),
			Filtered: n.FilterRef != nil, Snooped: snoopsDHCP(n.FilterRef), Port: portOf(n),
		}
		nic.Configured = nic.Port != hostnet.Port{}
		if v := n.VirtualPort; v != nil && v.Params != nil && v.Params.OpenVSwitch != nil {
			nic.OpenVSwitch, nic.Port.Interface = true, v.Params.OpenVSwitch.InterfaceID
		}
		switch {
		case n.Source.Bridge != nil: // libvirt also reports a network with <forward mode='bridge'> in this way.
			nic.Bridge = n.Source.Bridge.Bridge
		case n.Source.Network != nil:
			nic.Bridge, nic.HostLocal = n.Source.Network.Bridge, n.Source.Network.Bridge != ""
		}
		nics = append(nics, nic)
	}
	return nics
}

// NamedNICs returns the interfaces with their LibvirtNetwork. NICs lacks it, because libvirt reports a network that
// forwards to a bridge as that bridge.
func (i Info) NamedNICs() ([]NIC, error) {
	d, err := guestxml.Parse(i.XML)
	if err != nil {
		return nil, err
	}
	nics := slices.Clone(i.NICs)
	for _, n := range guestxml.Devices(d).Interfaces {
		at := slices.IndexFunc(nics, func(nic NIC) bool { return n.MAC != nil && nic.MAC == n.MAC.Address })
		if at >= 0 && n.Source != nil && n.Source.Network != nil {
			nics[at].LibvirtNetwork = n.Source.Network.Network
		}
	}
	return nics, nil
}

func snoopsDHCP(filter *libvirtxml.DomainInterfaceFilterRef) bool {
	return filter != nil && slices.ContainsFunc(filter.Parameters, func(p libvirtxml.DomainInterfaceFilterParam) bool {
		return p.Name == "CTRL_IP_LEARNING" && strings.EqualFold(p.Value, "dhcp")
	})
}

func portOf(n libvirtxml.DomainInterface) hostnet.Port {
	p := hostnet.Port{Isolated: n.PortOptions != nil && n.PortOptions.Isolated == "yes"}
	if n.VLan == nil {
		return p
	}
	isTrunk := n.VLan.Trunk == "yes" || len(n.VLan.Tags) > 1
	var tagged []string
	for _, tag := range n.VLan.Tags {
		if !isTrunk || tag.NativeMode != "" {
			p.VLAN = int(tag.ID)
		}
		if isTrunk && tag.NativeMode != "untagged" {
			tagged = append(tagged, fmt.Sprint(tag.ID))
		}
	}
	p.Trunk = strings.Join(tagged, ",")
	return p
}

// deviceName returns the name of the host's network device for an interface, or "" if it has none.
func deviceName(n libvirtxml.DomainInterface) string {
	if n.Target == nil {
		return ""
	}
	return n.Target.Dev
}
