package guestxml

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// virt-install gives a guest 14 PCIe root ports. QEMU rebuilds the guest's memory map for each one that it loads, which
// lengthens every failover and move.

// fewerRootPorts describes the change that removes them. Its Was lists all removed elements.
const fewerRootPorts = "fewer unused PCIe root ports"

// removeRootPorts removes the root ports that the guest does not need, and reports whether there were any.
func (t Tree) removeRootPorts() (c apiv1.Change, changed bool) {
	c.What, c.Code = fewerRootPorts, apiv1.ChangeRootPorts
	for _, port := range t.surplusRootPorts() {
		c.Was += Text(port)
		removeLine(port)
	}
	return c, c.Was != ""
}

// surplusRootPorts returns the unused root ports, except one for hot-plugging. Only those with the highest indexes can
// go, because libvirt fills every gap with a new controller. That also keeps the guest's bus numbers and device names.
func (t Tree) surplusRootPorts() []*etree.Element {
	if strings.Contains(Text(t.SelectElement("commandline")), "bus") { // The user's own devices may be on any port.
		return nil
	}
	buses := t.pciControllers()
	spare := slices.IndexFunc(buses, t.isFreeRootPort)
	if spare < 0 {
		return nil
	}

	keep := len(buses)
	for keep > spare+1 && t.isFreeRootPort(buses[keep-1]) && !t.precedesAnother(buses[keep-1], buses[keep:]) {
		keep--
	}
	return buses[keep:]
}

// pciControllers returns the PCI controllers, sorted by index.
func (t Tree) pciControllers() []*etree.Element {
	list := t.FindElements("devices/controller[@type='pci']")
	slices.SortFunc(list, func(a, b *etree.Element) int {
		return cmp.Compare(numberIn(a, "index"), numberIn(b, "index"))
	})
	return list
}

// pciAddresses returns the addresses of the devices in the guest.
func (t Tree) pciAddresses() []*etree.Element {
	return t.FindElements("devices/*/address[@type='pci']")
}

func isRootPort(device *etree.Element) bool {
	return device.SelectAttrValue("model", "") == "pcie-root-port"
}

// isFreeRootPort reports whether a controller is an empty root port that the user has not configured.
func (t Tree) isFreeRootPort(c *etree.Element) bool {
	configured := c.SelectElement("alias") != nil || c.FindElement("target[@hotplug]") != nil
	plugged := func(address *etree.Element) bool { return numberIn(address, "bus") == numberIn(c, "index") }
	return isRootPort(c) && !configured && !slices.ContainsFunc(t.pciAddresses(), plugged)
}

// precedesAnother reports whether the guest finds a remaining controller, or another function of the same slot, after a
// port. Without the port, the former's bus would be renumbered, and the latter could disappear.
func (t Tree) precedesAnother(port *etree.Element, removed []*etree.Element) bool {
	own := pciPosition(port.SelectElement("address"))
	return slices.ContainsFunc(t.pciAddresses(), func(address *etree.Element) bool {
		other, device := pciPosition(address), address.Parent()
		later := other[0] == own[0] && slices.Compare(other, own) > 0
		affected := other[1] == own[1] || slices.Contains(t.pciControllers(), device)
		return later && affected && !slices.Contains(removed, device)
	})
}

// restoreRootPorts adds removed ports again, except those that libvirt has recreated for new devices. libvirt finds a
// new address for a port whose slot has gone to another kind of device.
func (t Tree) restoreRootPorts(removed string) {
	for _, port := range parseElement("<ports>" + removed + "</ports>").NotNil().ChildElements() {
		sameIndex := func(c *etree.Element) bool { return numberIn(c, "index") == numberIn(port, "index") }
		if slices.ContainsFunc(t.pciControllers(), sameIndex) {
			continue
		}

		own := pciPosition(port.SelectElement("address"))
		conflicts := func(address *etree.Element) bool {
			other := pciPosition(address)
			return slices.Equal(other, own) || slices.Equal(other[:2], own[:2]) && !isRootPort(address.Parent())
		}
		if slices.ContainsFunc(t.pciAddresses(), conflicts) {
			Put(port, "address", nil)
		}
		t.SelectElement("devices").NotNil().AddChild(port)
	}
}

// pciPosition returns the bus, the slot and the function of an address.
func pciPosition(address *etree.Element) []uint64 {
	return []uint64{numberIn(address, "bus"), numberIn(address, "slot"), numberIn(address, "function")}
}

// numberIn returns a decimal or hexadecimal attribute. A missing one is zero, as it is for libvirt.
func numberIn(e *etree.Element, attribute string) uint64 {
	n, _ := strconv.ParseUint(e.NotNil().SelectAttrValue(attribute, ""), 0, 64)
	return n
}
