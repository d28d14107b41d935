package guestxml

import (
	"cmp"
	"fmt"

	"libvirt.org/go/libvirtxml"
)

// Parse parses a definition.
func Parse(xml string) (*libvirtxml.Domain, error) {
	d := &libvirtxml.Domain{}
	if err := d.Unmarshal(xml); err != nil {
		return nil, fmt.Errorf("parse domain XML: %w", err)
	}
	return d, nil
}

// valueOrZero dereferences p. libvirtxml represents a missing element or attribute as nil.
func valueOrZero[T any](p *T) (value T) {
	if p == nil {
		return value
	}
	return *p
}

// Devices returns a guest's devices. The result is never nil.
func Devices(d *libvirtxml.Domain) *libvirtxml.DomainDeviceList {
	if d == nil || d.Devices == nil {
		return &libvirtxml.DomainDeviceList{}
	}
	return d.Devices
}

// Machine returns a guest's architecture and machine type.
func Machine(d *libvirtxml.Domain) libvirtxml.DomainOSType {
	return valueOrZero(valueOrZero(d.OS).Type)
}

// CPUs returns the number of vCPUs that are plugged in.
func CPUs(d *libvirtxml.Domain) int {
	if d.VCPU == nil {
		return 1
	}
	return int(cmp.Or(d.VCPU.Current, d.VCPU.Value))
}

// PCIDevices returns the addresses of the host's PCI devices that are passed through to a guest.
func PCIDevices(d *libvirtxml.Domain) (list []string) {
	for _, dev := range Devices(d).Hostdevs {
		if a := valueOrZero(valueOrZero(dev.SubsysPCI).Source).Address; a != nil {
			list = append(list, fmt.Sprintf("%04x:%02x:%02x.%x",
				valueOrZero(a.Domain), valueOrZero(a.Bus), valueOrZero(a.Slot), valueOrZero(a.Function)))
		}
	}
	return list
}
