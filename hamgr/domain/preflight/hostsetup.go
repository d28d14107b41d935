package preflight

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// A host has things besides a guest's definition that libvirt applies to it: hooks, the rules of network filters, the VLANs of port groups. A guest
// starts without them, or with others, and nobody notices until it has moved.

// hookFiles are the programs that libvirt runs when a guest starts and ends.
var hookFiles = []string{"/etc/libvirt/hooks/qemu", "/etc/libvirt/hooks/qemu.d/*"}

// ignoreMSRs is a setting of KVM without which some guests crash.
const ignoreMSRs = "/sys/module/kvm/parameters/ignore_msrs"

// hostSetup returns a checksum of each of these things on this host, by name, for one guest.
func hostSetup(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (map[string]string, error) {
	return virt.Query(ctx, h, "read the network filters of "+d.Name, func(c *libvirt.Connect) (map[string]string, error) {
		all := map[string]string{}
		for _, pattern := range hookFiles {
			paths, _ := filepath.Glob(pattern)
			for _, path := range paths {
				if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() || st.Mode()&0o111 == 0 {
					continue
				}
				if text, err := os.ReadFile(path); err == nil {
					all["hook "+path] = textSum(text)
				}
			}
		}
		for _, address := range guestxml.PCIDevices(d) {
			all[virt.PCIKey(address)] = virt.PCIModel(virt.Sysfs, address)
		}
		if d.Type == "kvm" && virt.ReadSysFile(ignoreMSRs) == "Y" {
			all["option ignore_msrs=1 of the module kvm"] = "Y"
		}
		for _, i := range guestxml.Devices(d).Interfaces {
			if i.FilterRef != nil {
				addFilter(c, i.FilterRef.Filter, all)
			}
			if i.Source != nil && i.Source.Network != nil {
				addNetwork(c, i.Source.Network, all)
			}
		}
		return all, nil
	})
}

// ownUUID differs between hosts, which define a filter each.
var ownUUID = regexp.MustCompile(`<uuid>.*</uuid>`)

// addFilter adds a filter and those that it refers to. One that is missing keeps the guest from starting: attachMisfits says so.
func addFilter(c *libvirt.Connect, name string, all map[string]string) {
	key := "network filter " + name
	f, err := c.LookupNWFilterByName(name)
	if err != nil || all[key] != "" {
		return
	}
	defer f.Free()
	text, err := f.GetXMLDesc(0)
	if err != nil {
		return
	}
	all[key] = textSum(ownUUID.ReplaceAll([]byte(text), nil))
	var def libvirtxml.NWFilter
	if def.Unmarshal(text) == nil {
		for _, e := range def.Entries {
			if e.Ref != nil {
				addFilter(c, e.Ref.Filter, all)
			}
		}
	}
}

// addNetwork adds what libvirt's network gives the guest: the VLANs of its port group, and its gateway and addresses.
func addNetwork(c *libvirt.Connect, to *libvirtxml.DomainInterfaceSourceNetwork, all map[string]string) {
	n, _, err := network(c, to.Network)
	if err != nil {
		return
	}
	for _, g := range n.PortGroups {
		if text, err := xml.Marshal(g); err == nil && g.Name == to.PortGroup {
			all[fmt.Sprintf("port group %s of libvirt's network %s", g.Name, to.Network)] = textSum(text)
		}
	}
	if text, err := xml.Marshal(n.IPs); err == nil && len(n.IPs) > 0 {
		all["address range of libvirt's network "+to.Network] = textSum(text)
	}
}

// network is one of libvirt's. Errors: libvirt's ERR_NO_NETWORK.
func network(c *libvirt.Connect, name string) (def libvirtxml.Network, active bool, err error) {
	n, err := c.LookupNetworkByName(name)
	if err != nil {
		return def, false, err
	}
	defer n.Free()
	text, err := n.GetXMLDesc(0)
	if err == nil {
		active, err = n.IsActive()
	}
	if err == nil {
		err = def.Unmarshal(text)
	}
	return def, active, err
}

func textSum(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// Differences are what a guest would lack on this host, or have otherwise, although it would start.
func Differences(ctx context.Context, h *virt.Host, n Needs) ([]string, error) {
	d, err := guestxml.Parse(n.XML)
	if err != nil || len(n.Around) == 0 {
		return nil, err
	}
	here, err := hostSetup(ctx, h, d)
	if err != nil {
		return nil, err
	}
	var list []string
	for _, name := range slices.Sorted(maps.Keys(n.Around)) {
		switch here[name] {
		case n.Around[name]:
		case "":
			list = append(list, fmt.Sprintf("lacks the %s of %s", name, n.Host))
		default:
			list = append(list, fmt.Sprintf("has a different %s than %s", name, n.Host))
		}
	}
	return list, nil
}

// attachMisfits are about what the guest's interfaces are to be attached to.
func attachMisfits(c *libvirt.Connect, d *libvirtxml.Domain) (list []string, err error) {
	for _, i := range guestxml.Devices(d).Interfaces {
		found, err := networkMisfits(c, i.Source)
		if err != nil {
			return nil, err
		}
		list = append(list, found...)
		if i.FilterRef == nil {
			continue
		}
		name := i.FilterRef.Filter
		switch f, err := c.LookupNWFilterByName(name); {
		case virt.HasCode(err, libvirt.ERR_NO_NWFILTER):
			list = append(list, fmt.Sprintf("libvirt has no network filter %s, which the guest's interface uses; "+
				"copy it from the guest's host (virsh nwfilter-dumpxml %s, then virsh nwfilter-define)", name, shell.Arg(name)))
		case err != nil:
			return nil, err
		default:
			f.Free()
		}
	}
	slices.Sort(list)
	return slices.Compact(list), nil // two interfaces may need the same
}

// networkMisfits is about what an interface is to be attached to. libvirt attaches one whose port group it does not know as if it had none, so in another
// VLAN.
func networkMisfits(c *libvirt.Connect, to *libvirtxml.DomainInterfaceSource) ([]string, error) {
	switch {
	case to == nil:
	case to.Bridge != nil:
		_, err := netlink.LinkByName(to.Bridge.Bridge)
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			return []string{fmt.Sprintf("there is no bridge %s, which the guest is attached to; create a bridge with that name", to.Bridge.Bridge)}, nil
		}
		return nil, err
	case to.Network != nil:
		name, group := to.Network.Network, to.Network.PortGroup
		n, active, err := network(c, name)
		switch {
		case virt.HasCode(err, libvirt.ERR_NO_NETWORK):
			return []string{fmt.Sprintf("libvirt has no network %s, which the guest is attached to; define and start it (virsh net-define)", name)}, nil
		case err != nil:
			return nil, err
		case !active:
			return []string{fmt.Sprintf("libvirt's network %s, which the guest is attached to, is not active; run virsh net-start %s", name, shell.Arg(name))}, nil
		case group != "" && !slices.ContainsFunc(n.PortGroups, func(g libvirtxml.NetworkPortGroup) bool { return g.Name == group }):
			return []string{fmt.Sprintf("libvirt's network %s has no port group %s, which the guest's interface uses; "+
				"add it as on the guest's host (virsh net-update %s add portgroup --live --config)", name, group, shell.Arg(name))}, nil
		}
	}
	return nil, nil
}

// HostLocalNetworks are libvirt's networks of a guest that each host has for itself, as libvirt has made their bridges, which lead nowhere else: the guest's
// connections through them end when it goes to another host, as that host has other addresses to route from, and does not know what the former one has
// translated.
func HostLocalNetworks(ctx context.Context, h *virt.Host, i virt.Info) ([]string, error) {
	return virt.Query(ctx, h, "read the networks of "+i.Name, func(c *libvirt.Connect) (names []string, err error) {
		for _, to := range guestxml.Devices(i.Domain).Interfaces {
			if to.Source == nil || to.Source.Network == nil || slices.Contains(names, to.Source.Network.Network) {
				continue
			}
			name := to.Source.Network.Network
			n, _, err := network(c, name)
			if err != nil {
				return nil, fmt.Errorf("network %s: %w", name, err)
			}
			if n.Forward == nil || slices.Contains([]string{"", "nat", "route", "open"}, n.Forward.Mode) {
				names = append(names, name)
			}
		}
		return names, nil
	})
}

// neighbourMisfits are about the other domains of this host: none may have the guest's UUID, and none that is active its address on the
// same network.
func neighbourMisfits(c *libvirt.Connect, d *libvirtxml.Domain) (list []string, err error) {
	if same, err := c.LookupDomainByUUIDString(d.UUID); err == nil {
		name, err := same.GetName()
		same.Free()
		if err == nil && name != d.Name {
			return []string{fmt.Sprintf("its domain %s has the guest's UUID %s; if it is a clone, give it a new UUID or undefine it (virsh undefine %s)", name, d.UUID, shell.Arg(name))}, nil
		}
	}
	own := map[string]string{} // bridges, by address
	for _, i := range guestxml.Devices(d).Interfaces {
		if i.MAC != nil {
			own[i.MAC.Address] = bridgeHere(c, i.Source)
		}
	}
	neighbours, err := neighboursOf(c, d.UUID)
	for _, other := range neighbours {
		for _, n := range virt.NICsOf(other) {
			if bridge, has := own[n.MAC]; has && bridge != "" && bridge == n.Bridge {
				list = append(list, fmt.Sprintf("its domain %s is running with the guest's MAC address %s; change the address of one of them (virsh edit)", other.Name, n.MAC))
			}
		}
	}
	slices.Sort(list)
	return list, err
}

// neighboursOf are the domains that run here, but for the one with a UUID.
func neighboursOf(c *libvirt.Connect, uuid string) (list []*libvirtxml.Domain, err error) {
	err = virt.ForEachDomain(c, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) error {
		if def, err := virt.ParseDomain(d, 0); err == nil && def.UUID != uuid { // else it has ended meanwhile
			list = append(list, def)
		}
		return nil
	})
	return list, err
}

// bridgeHere is the bridge that an interface would be attached to here; empty: it is not known.
func bridgeHere(c *libvirt.Connect, to *libvirtxml.DomainInterfaceSource) string {
	switch {
	case to == nil:
	case to.Bridge != nil:
		return to.Bridge.Bridge
	case to.Network != nil:
		if n, _, err := network(c, to.Network.Network); err == nil && n.Bridge != nil {
			return n.Bridge.Name
		}
	}
	return ""
}
