package preflight

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/sysfile"
)

// CheckBootCapacity are the reasons why a guest could not be booted here now, together with others that would be booted at the same time: their XML. free is
// how much ordinary memory there is for them, in bytes.
func CheckBootCapacity(ctx context.Context, h *virt.Host, n Needs, others []string, free uint64) ([]string, error) {
	d, err := guestxml.Parse(n.XML)
	if err != nil {
		return nil, err
	}
	list := bootMemoryProblems(d, others, free)
	if len(guestxml.PCIDevices(d)) == 0 {
		return list, nil
	}
	used, err := virt.Query(ctx, h, "list the host devices in use", func(c *libvirt.Connect) (map[string]string, error) {
		used := map[string]string{}
		neighbours, err := neighboursOf(c, d.UUID)
		for _, other := range neighbours {
			for _, address := range guestxml.PCIDevices(other) {
				used[address] = other.Name
			}
		}
		return used, err
	})
	return append(list, deviceMisfits(virt.Sysfs, d, n, used)...), err
}

// MemoryInfo is a line of proc_meminfo(5), in bytes.
func MemoryInfo(name string) (uint64, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		var kib uint64
		if n, _ := fmt.Sscanf(line, name+": %d kB", &kib); n == 1 {
			return kib << 10, nil
		}
	}
	return 0, fmt.Errorf("/proc/meminfo has no %s", name)
}

// deviceMisfits are about the devices of its host that a guest has. used has the domains that run here, by device.
func deviceMisfits(sys string, d *libvirtxml.Domain, n Needs, used map[string]string) (list []string) {
	for _, address := range guestxml.PCIDevices(d) {
		wanted, here := n.Around[virt.PCIKey(address)], virt.PCIModel(sys, address)
		switch {
		case here == "":
			list = append(list, fmt.Sprintf("it has no PCI device %s, which the guest uses", address))
		case wanted != "" && wanted != here:
			list = append(list, fmt.Sprintf("its PCI device %s is %s, but the guest uses %s", address, here, wanted))
		case used[address] != "":
			list = append(list, fmt.Sprintf("its domain %s is using PCI device %s, which the guest needs", used[address], address))
		}
	}
	return list
}

// CheckUSBDevices reports the USB devices that the guest needs and this host lacks.
func CheckUSBDevices(d *libvirtxml.Domain) []string { return usbMisfits(virt.Sysfs, d) }

// usbMisfits are about the USB devices of its host that a guest has, and without which it does not boot.
func usbMisfits(sys string, d *libvirtxml.Domain) (list []string) {
	var here []string // by what they are, and by where they are
	dirs, _ := filepath.Glob(filepath.Join(sys, "bus/usb/devices/*"))
	for _, dir := range dirs {
		here = append(here, virt.ReadSysFile(dir, "idVendor")+":"+virt.ReadSysFile(dir, "idProduct"),
			fmt.Sprintf("%d on bus %d", sysfile.Number(dir, "devnum"), sysfile.Number(dir, "busnum")))
	}
	for _, dev := range guestxml.Devices(d).Hostdevs {
		if dev.SubsysUSB == nil || dev.SubsysUSB.Source == nil || dev.SubsysUSB.Source.StartUpPolicy == "optional" {
			continue
		}
		s, wanted := dev.SubsysUSB.Source, ""
		if s.Vendor != nil && s.Product != nil {
			wanted = strings.ToLower(strings.TrimPrefix(s.Vendor.ID, "0x") + ":" + strings.TrimPrefix(s.Product.ID, "0x"))
		} else if s.Address != nil && s.Address.Bus != nil && s.Address.Device != nil {
			wanted = fmt.Sprintf("%d on bus %d", *s.Address.Device, *s.Address.Bus)
		}
		if wanted != "" && !slices.Contains(here, wanted) {
			list = append(list, fmt.Sprintf("it has no USB device %s, which the guest uses; "+
				"plug one in, or set startupPolicy='optional' (virsh edit) and restart the guest", wanted))
		}
	}
	return list
}
