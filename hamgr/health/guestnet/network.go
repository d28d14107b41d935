package guestnet

import (
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// The names of parts are stored, and other hosts parse them. No bridge or libvirt network has a slash in its name.
const (
	libvirtPrefix = "libvirt/"
	vlanInfix     = "/vlan"
)

// maxTrunkVLANs limits the networks of one interface, because a trunk can have thousands.
const maxTrunkVLANs = 8

// network identifies a guest network on all hosts.
type network struct {
	name    string
	libvirt bool // name is a libvirt network, which may have another bridge on each host; otherwise it is the bridge
	vlan    int
}

// String returns the name of the network's part, such as br0, br0/vlan20 or libvirt/lan.
func (n network) String() string {
	name := n.name
	if n.libvirt {
		name = libvirtPrefix + name
	}
	if n.vlan != 0 {
		name += vlanInfix + strconv.Itoa(n.vlan)
	}
	return name
}

// parseNetwork reverses network.String.
func parseNetwork(part string) (n network) {
	n.name, n.libvirt = strings.CutPrefix(part, libvirtPrefix)
	name, tag, _ := strings.Cut(n.name, vlanInfix)
	if vlan, err := strconv.Atoi(tag); err == nil {
		n.name, n.vlan = name, vlan
	}
	return n
}

// networksOf returns the names of the networks through which a guest's interfaces can reach other hosts.
func networksOf(nics []hostnet.NIC) (names []string) {
	for _, nic := range nics {
		if nic.HostLocal || nic.Bridge == "" {
			continue
		}
		n := network{name: nic.Bridge}
		if nic.LibvirtNetwork != "" {
			n = network{name: nic.LibvirtNetwork, libvirt: true}
		}
		vlans := nic.Port.VLANs()
		for _, vlan := range vlans[:min(len(vlans), maxTrunkVLANs)] {
			n.vlan = vlan
			names = append(names, n.String())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// limitToVLAN returns an interface as if it had only one of its VLANs. A trunk may list VLANs that no switch carries,
// so only its main VLAN sends broadcasts. For the others, a backup host just checks its own uplink.
func limitToVLAN(nic hostnet.NIC, vlan int) hostnet.NIC {
	nic.Filtered = nic.Filtered || vlan != nic.Port.VLANs()[0]
	if nic.Port.Trunk = ""; vlan != nic.Port.VLAN {
		nic.Port = hostnet.Port{Trunk: strconv.Itoa(vlan)}
	}
	return nic
}
