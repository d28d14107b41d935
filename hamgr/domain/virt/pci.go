package virt

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// StartNeeds returns what another host needs to boot the guest from replicas of its disks: its XML, and the same PCI
// devices. host is the name of this host.
func (i Info) StartNeeds(host string) apiv1.Needs {
	n := apiv1.Needs{XML: i.XML, Host: host, Around: map[string]string{}}
	for _, address := range guestxml.PCIDevices(i.Domain) {
		n.Around[PCIKey(address)] = PCIModel(Sysfs, address)
	}
	return n
}

// PCIKey returns the key of a PCI device in Needs.Around.
func PCIKey(address string) string { return "PCI device " + address }

// PCIModel returns VENDOR:DEVICE, such as 8086:1521, for the host's PCI device at an address, or "" if there is none.
func PCIModel(sysfs, address string) string {
	readID := func(name string) string {
		return strings.TrimPrefix(ReadSysFile(sysfs, "bus/pci/devices", address, name), "0x")
	}
	if vendor := readID("vendor"); vendor != "" {
		return vendor + ":" + readID("device")
	}
	return ""
}
