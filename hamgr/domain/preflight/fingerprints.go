package preflight

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"regexp"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// fingerprints maps the name of each part of a host's setup to a value that is equal on hosts where that part is equal.
// Other hosts compare both, and show the name to users, so neither may change between versions.
type fingerprints map[string]string

// hostSetup returns the fingerprints of the parts of this host's setup that affect the guest.
func hostSetup(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (fingerprints, error) {
	return virt.Query(ctx, h, "read the network filters of "+d.Name, func(c *libvirt.Connect) (fingerprints, error) {
		all := hookFingerprints()
		for _, address := range guestxml.PCIDevices(d) {
			all[virt.PCIKey(address)] = virt.PCIModel(virt.Sysfs, address)
		}
		// Some guests crash without this option.
		if d.Type == "kvm" && virt.ReadSysFile("/sys/module/kvm/parameters/ignore_msrs") == "Y" {
			all["option ignore_msrs=1 of the module kvm"] = "Y"
		}
		for _, nic := range guestxml.Devices(d).Interfaces {
			if nic.FilterRef != nil {
				all.addFilter(c, nic.FilterRef.Filter)
			}
			if nic.Source != nil && nic.Source.Network != nil {
				all.addNetwork(c, nic.Source.Network.Network, nic.Source.Network.PortGroup)
			}
		}
		return all, nil
	})
}

// HasHooks reports whether libvirt on this host runs hooks for QEMU's domains.
func HasHooks() bool { return len(hookFingerprints()) > 0 }

func hookFingerprints() fingerprints {
	all := fingerprints{}
	for _, h := range hooks.List() {
		if h.Err == nil {
			all["hook "+h.Path] = shortHash(h.Content)
		}
	}
	return all
}

// uuidElement is left out of a filter's fingerprint, because each host generates its own UUID for it.
var uuidElement = regexp.MustCompile(`<uuid>.*</uuid>`)

// addFilter adds a network filter and the filters that it refers to. A missing filter is reported by checkFilter.
func (all fingerprints) addFilter(c *libvirt.Connect, name string) {
	key := "network filter " + name
	if all[key] != "" {
		return
	}
	filter, err := c.LookupNWFilterByName(name)
	if err != nil {
		return
	}
	defer filter.Free()
	text, err := filter.GetXMLDesc(0)
	if err != nil {
		return
	}
	all[key] = shortHash(uuidElement.ReplaceAll([]byte(text), nil))
	var def libvirtxml.NWFilter
	if def.Unmarshal(text) != nil {
		return
	}
	for _, entry := range def.Entries {
		if entry.Ref != nil {
			all.addFilter(c, entry.Ref.Filter)
		}
	}
}

// addNetwork adds the guest's port group in a libvirt network, and that network's gateway and address range.
func (all fingerprints) addNetwork(c *libvirt.Connect, name, portGroup string) {
	network, _, err := lookupNetwork(c, name)
	if err != nil {
		return
	}
	for _, g := range network.PortGroups {
		if text, err := xml.Marshal(g); err == nil && g.Name == portGroup {
			all[fmt.Sprintf("port group %s of libvirt's network %s", g.Name, name)] = shortHash(text)
		}
	}
	if text, err := xml.Marshal(network.IPs); err == nil && len(network.IPs) > 0 {
		all["address range of libvirt's network "+name] = shortHash(text)
	}
}

func shortHash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
