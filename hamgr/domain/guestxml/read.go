// Package guestxml reads the definitions of guests, in libvirt's XML: what a guest has, why it cannot be protected, what makes its pauses long, and how it
// would be better. It asks nobody: no libvirt, no QEMU, and nothing of this host.
package guestxml

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
	"libvirt.org/go/libvirtxml"
)

// NetworkOf is the network or bridge that an interface is attached to, by libvirt's name.
func NetworkOf(n libvirtxml.DomainInterface) string {
	switch {
	case !HasTap(n):
		return ""
	case n.Source.Network != nil:
		return n.Source.Network.Network
	case n.Source.Bridge != nil:
		return n.Source.Bridge.Bridge
	}
	return ""
}

// PCIDevices are the devices of its host that a guest has, by address.
func PCIDevices(d *libvirtxml.Domain) (list []string) {
	at := func(n *uint) uint {
		if n == nil {
			return 0
		}
		return *n
	}
	for _, dev := range Devices(d).Hostdevs {
		if dev.SubsysPCI != nil && dev.SubsysPCI.Source != nil && dev.SubsysPCI.Source.Address != nil {
			a := dev.SubsysPCI.Source.Address
			list = append(list, fmt.Sprintf("%04x:%02x:%02x.%x", at(a.Domain), at(a.Bus), at(a.Slot), at(a.Function)))
		}
	}
	return list
}

// WritableDisks are those that a guest can write to. An empty drive is none.
func WritableDisks(d *libvirtxml.Domain) (out []*libvirtxml.DomainDisk) {
	all := Devices(d).Disks
	for i := range all {
		if IsWritable(&all[i]) {
			out = append(out, &all[i])
		}
	}
	return out
}

// IsWritable says that a guest can write to a disk.
func IsWritable(disk *libvirtxml.DomainDisk) bool {
	empty := disk.Source == nil || disk.Source.File != nil && disk.Source.File.File == ""
	return disk.ReadOnly == nil && disk.Device != "cdrom" && disk.Target != nil && !empty
}

// HasTap says that an interface is a tap device, through which all of its traffic goes.
func HasTap(n libvirtxml.DomainInterface) bool {
	return n.Source != nil && (n.Source.Bridge != nil || n.Source.Network != nil || n.Source.Ethernet != nil)
}

// MemoryOf is in bytes.
func MemoryOf(d *libvirtxml.Domain) uint64 {
	if d.Memory == nil {
		return 0
	}
	return uint64(d.Memory.Value) * Unit(d.Memory.Unit)
}

// units are libvirt's scales of memory sizes (its page on the domain's format).
var units = map[string]uint64{
	"b": 1, "byte": 1, "bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "m": 1 << 20, "mib": 1 << 20, "g": 1 << 30, "gib": 1 << 30, "t": 1 << 40, "tib": 1 << 40,
}

// Unit is one of them; KiB unless said.
func Unit(name string) uint64 { return cmp.Or(units[strings.ToLower(name)], 1<<10) }

// MainRAM is the name of the main RAM's block under libvirt.
const MainRAM = "pc.ram"

// Parse reads a definition.
func Parse(xml string) (*libvirtxml.Domain, error) {
	d := &libvirtxml.Domain{}
	if err := d.Unmarshal(xml); err != nil {
		return nil, fmt.Errorf("parse domain XML: %w", err)
	}
	return d, nil
}

// Devices are those of a guest, which may have none.
func Devices(d *libvirtxml.Domain) *libvirtxml.DomainDeviceList {
	if d == nil || d.Devices == nil {
		return &libvirtxml.DomainDeviceList{}
	}
	return d.Devices
}

// Machine is the kind of computer that a guest takes itself for.
func Machine(d *libvirtxml.Domain) (m libvirtxml.DomainOSType) {
	if d.OS != nil && d.OS.Type != nil {
		m = *d.OS.Type
	}
	return m
}

// Port is one to which a guest writes as to a serial line.
type Port struct {
	Name string // "": it is the first serial port once more
	To   *libvirtxml.DomainChardevSource
}

// Ports are those that lead anywhere.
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
		if x.Target != nil && x.Target.Type == "serial" {
			p.Name = ""
		}
		list = append(list, p)
	}
	for _, x := range v.Channels {
		list = append(list, Port{"channel", x.Source})
	}
	return slices.DeleteFunc(list, func(p Port) bool { return p.To == nil })
}

// Cards are all network cards of a guest, in the order of its definition.
func Cards(d *libvirtxml.Domain) (list []core.NetworkCard) {
	for _, n := range Devices(d).Interfaces {
		if n.MAC != nil {
			list = append(list, core.NetworkCard{MAC: n.MAC.Address, Network: NetworkOf(n)})
		}
	}
	return list
}

// CPUs is how many a guest has at the moment.
func CPUs(d *libvirtxml.Domain) int {
	c := d.VCPU
	switch {
	case c == nil:
		return 1
	case c.Current != 0:
		return int(c.Current)
	}
	return int(c.Value)
}
