package preflight

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/internal/sysfile"
)

// pciDeviceUsers returns the names of the active domains that use PCI devices of this host, by the device's address. It
// ignores the domain with the given UUID.
func pciDeviceUsers(ctx context.Context, h *virt.Host, exceptUUID string) (map[string]string, error) {
	return virt.Query(ctx, h, "list the host devices in use", func(c *libvirt.Connect) (map[string]string, error) {
		others, err := otherActiveDomains(c, exceptUUID)
		if err != nil {
			return nil, err
		}

		users := map[string]string{}
		for _, other := range others {
			for _, address := range guestxml.PCIDevices(other) {
				users[address] = other.Name
			}
		}
		return users, nil
	})
}

// checkPCIDevices checks that each PCI device that is passed through to the guest exists on this host at the same
// address, is the same model, and is not in users.
func checkPCIDevices(sysfs string, d *libvirtxml.Domain, n Needs, users map[string]string) (found finding.List) {
	for _, address := range guestxml.PCIDevices(d) {
		wanted, model := n.Around[virt.PCIKey(address)], virt.PCIModel(sysfs, address)
		switch {
		case model == "":
			found = append(found, finding.Block(finding.DeviceMissing,
				"it has no PCI device %s, which the guest uses", address))
		case wanted != "" && wanted != model: // Older versions of hamgr do not send the model.
			found = append(found, finding.Block(finding.DeviceMissing,
				"its PCI device %s is %s, but the guest uses %s", address, model, wanted))
		case users[address] != "":
			found = append(found, finding.Block(finding.DeviceInUse,
				"its domain %s is using PCI device %s, which the guest needs", users[address], address))
		}
	}
	return found
}

// CheckUSBDevices checks that this host has the USB devices without which the guest does not start.
func CheckUSBDevices(d *libvirtxml.Domain) finding.List { return checkUSBDevices(virt.Sysfs, d) }

func checkUSBDevices(sysfs string, d *libvirtxml.Domain) (found finding.List) {
	present := map[string]bool{} // has each device under both of the names that requiredUSBDevice can return
	dirs, _ := filepath.Glob(filepath.Join(sysfs, "bus/usb/devices/*"))
	for _, dir := range dirs {
		present[virt.ReadSysFile(dir, "idVendor")+":"+virt.ReadSysFile(dir, "idProduct")] = true
		present[fmt.Sprintf("%d on bus %d", sysfile.Number(dir, "devnum"), sysfile.Number(dir, "busnum"))] = true
	}
	for _, dev := range guestxml.Devices(d).Hostdevs {
		if name := requiredUSBDevice(dev); name != "" && !present[name] {
			found = append(found, finding.Block(finding.DeviceMissing,
				"it has no USB device %s, which the guest uses", name).
				Advise("plug one in, or set startupPolicy='optional' (virsh edit) and restart the guest"))
		}
	}
	return found
}

// requiredUSBDevice names a USB device by its model (0951:16ae) or by its address (4 on bus 1), as the guest's XML
// does. It returns "" for an optional device, and for other kinds of host device.
func requiredUSBDevice(dev libvirtxml.DomainHostdev) string {
	if dev.SubsysUSB == nil || dev.SubsysUSB.Source == nil || dev.SubsysUSB.Source.StartUpPolicy == "optional" {
		return ""
	}
	switch s := dev.SubsysUSB.Source; {
	case s.Vendor != nil && s.Product != nil:
		return strings.ToLower(strings.TrimPrefix(s.Vendor.ID, "0x") + ":" + strings.TrimPrefix(s.Product.ID, "0x"))
	case s.Address != nil && s.Address.Bus != nil && s.Address.Device != nil:
		return fmt.Sprintf("%d on bus %d", *s.Address.Device, *s.Address.Bus)
	}
	return ""
}
