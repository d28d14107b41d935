package virt

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

const Sysfs = "/sys"

// StartNeeds are a guest's, of a host that would boot it from disks which that has already.
func (i Info) StartNeeds(host string) apiv1.Needs {
	n := apiv1.Needs{XML: i.XML, Host: host, Around: map[string]string{}}
	for _, address := range guestxml.PCIDevices(i.Domain) {
		n.Around[PCIKey(address)] = PCIModel(Sysfs, address)
	}
	return n
}

// PCIModel says what a device of this host is; empty: there is none.
func PCIModel(sys, address string) string {
	read := func(name string) string {
		return strings.TrimPrefix(ReadSysFile(sys, "bus/pci/devices", address, name), "0x")
	}
	if vendor := read("vendor"); vendor != "" {
		return vendor + ":" + read("device")
	}
	return ""
}

// ReadSysFile is what the kernel says in a file; "": there is none.
func ReadSysFile(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}

// PCIKey is a device's name in Needs.Around.
func PCIKey(address string) string { return "PCI device " + address }
