// Package guestxml analyses and edits guest definitions in libvirt's XML. It reports which devices and memory a guest
// has, why it cannot be protected, and what lengthens its pauses. It uses neither libvirt, QEMU nor the host's files.
package guestxml

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
)

// MainRAM is the name of the RAM block that holds the memory of a guest without NUMA cells.
const MainRAM = "pc.ram"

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

// MemoryOf returns the size of a guest's memory, including its DIMMs, in bytes.
func MemoryOf(d *libvirtxml.Domain) uint64 {
	memory := valueOrZero(d.Memory)
	return uint64(memory.Value) * Unit(memory.Unit)
}

// units are the units that libvirt accepts for memory sizes, apart from the default.
var units = map[string]uint64{
	"b": 1, "byte": 1, "bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9,
	"m": 1 << 20, "mib": 1 << 20, "g": 1 << 30, "gib": 1 << 30, "t": 1 << 40, "tib": 1 << 40,
}

// Unit returns the number of bytes in a unit of memory. The default is KiB.
func Unit(name string) uint64 { return cmp.Or(units[strings.ToLower(name)], 1<<10) }

// WritableDisks returns the disks for which IsWritable is true.
func WritableDisks(d *libvirtxml.Domain) (out []*libvirtxml.DomainDisk) {
	all := Devices(d).Disks
	for i := range all {
		if IsWritable(&all[i]) {
			out = append(out, &all[i])
		}
	}
	return out
}

// IsWritable reports whether the guest can write to a disk. An empty drive is not writable.
func IsWritable(disk *libvirtxml.DomainDisk) bool {
	return disk.ReadOnly == nil && disk.Device != "cdrom" && disk.Target != nil && !isEmpty(disk.Source)
}

// isEmpty reports whether a source names no image. An empty drive keeps the type of its last medium.
func isEmpty(s *libvirtxml.DomainDiskSource) bool {
	switch {
	case s == nil:
		return true
	case s.Block != nil:
		return s.Block.Dev == ""
	case s.Volume != nil:
		return s.Volume.Pool == ""
	}
	return s.File != nil && s.File.File == ""
}

// Chain returns the images that the XML lists for a disk, from top to bottom, including external data files.
func Chain(disk *libvirtxml.DomainDisk) (images []*libvirtxml.DomainDiskSource) {
	top := &libvirtxml.DomainDiskBackingStore{Source: disk.Source, BackingStore: disk.BackingStore}
	for layer := top; layer != nil; layer = layer.BackingStore {
		images = append(images, layer.Source, valueOrZero(valueOrZero(layer.Source).DataStore).Source)
	}
	return slices.DeleteFunc(images, isEmpty)
}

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

// Port is a character device of a guest: a serial or parallel port, a console or a channel.
type Port struct {
	Name string                          // the kind of port; empty for a console that is an alias of a serial port
	To   *libvirtxml.DomainChardevSource // what it is connected to on the host
}

// Ports returns the character devices that are connected to anything.
func Ports(d *libvirtxml.Domain) (list []Port) {
	v := Devices(d)
	for _, x := range v.Serials {
		list = append(list, Port{"serial port", x.Source})
	}
	for _, x := range v.Parallels {
		list = append(list, Port{"parallel port", x.Source})
	}
	for _, x := range v.Consoles {
		p := Port{"console", x.Source}
		if valueOrZero(x.Target).Type == "serial" {
			p.Name = ""
		}
		list = append(list, p)
	}
	for _, x := range v.Channels {
		list = append(list, Port{"channel", x.Source})
	}
	return slices.DeleteFunc(list, func(p Port) bool { return p.To == nil })
}
