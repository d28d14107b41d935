package guestxml

import (
	"cmp"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Cards returns a guest's network cards, in the order of its definition.
func Cards(d *libvirtxml.Domain) (list []core.NetworkCard) {
	for _, n := range Devices(d).Interfaces {
		if n.MAC != nil {
			list = append(list, core.NetworkCard{MAC: n.MAC.Address, Network: NetworkOf(n)})
		}
	}
	return list
}

// HasTap reports whether all traffic of an interface passes through a tap device.
func HasTap(n libvirtxml.DomainInterface) bool {
	return n.Source != nil && (n.Source.Bridge != nil || n.Source.Network != nil || n.Source.Ethernet != nil)
}

// NetworkOf returns the name of the libvirt network or the bridge that an interface is attached to, or "".
func NetworkOf(n libvirtxml.DomainInterface) string {
	source := valueOrZero(n.Source)
	return cmp.Or(valueOrZero(source.Network).Network, valueOrZero(source.Bridge).Bridge)
}
