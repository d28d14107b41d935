package guestxml

import (
	"cmp"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"
)

// QEMU's names of the virtio devices that have a legacy form, which is virtio 0.9.
const (
	cardDevice    = "virtio-net-pci"
	diskDevice    = "virtio-blk-pci"
	scsiDevice    = "virtio-scsi-pci"
	serialDevice  = "virtio-serial-pci"
	balloonDevice = "virtio-balloon-pci"
	rngDevice     = "virtio-rng-pci"
	shareDevice   = "virtio-9p-pci"
)

// The models with which a definition chooses the versions of a device. QEMU has a separate device type for each.
const (
	transitional    = "virtio-transitional"     // virtio 0.9 and 1.0
	nonTransitional = "virtio-non-transitional" // only virtio 1.0
)

// virtioDevice is a virtio device on a PCI bus.
type virtioDevice struct {
	*etree.Element
	driver string // QEMU's name; empty if the device has no legacy form
	legacy bool   // it runs without virtio 1.0
}

// modernVirtioDevices returns how many PCI devices of a definition run with virtio 1.0. That includes the devices
// without a legacy form, such as a graphics card.
func modernVirtioDevices(d *libvirtxml.Domain) int {
	return len(slices.DeleteFunc(asTree(d).virtioDevices(), func(v virtioDevice) bool { return v.legacy }))
}

// asTree converts a parsed definition, which may be nil.
func asTree(d *libvirtxml.Domain) Tree { return Tree{Build("domain", d).NotNil()} }

// virtioDevices lists the virtio devices on PCI buses, in the order of the definition.
func (t Tree) virtioDevices() (list []virtioDevice) {
	args := t.arguments()
	for e := range t.SelectElement("devices").NotNil().ChildElementsSeq() {
		driver, virtio := virtioDriver(e)
		if !virtio || t.isPassedThrough(e) || cmp.Or(childAttribute(e, "address", "type"), "pci") != "pci" {
			continue
		}
		generic := modelOf(e) != transitional && modelOf(e) != nonTransitional
		byType := generic && slices.Contains(args, driver+".disable-modern=on")
		byAlias := t.overrideOf(aliasOf(e)).NotNil().FindElement(modernDisabled) != nil
		list = append(list, virtioDevice{e, driver, byType || byAlias})
	}
	return list
}

// modernDisabled finds the property of an override that makes a device a legacy one.
const modernDisabled = "frontend/property[@name='disable-modern'][@value='true']"

// virtioDriver reports whether e is a virtio device, and returns QEMU's name for it if it has a legacy form.
func virtioDriver(e *etree.Element) (driver string, virtio bool) {
	virtio = isVirtio(modelOf(e))
	switch e.Tag {
	case "interface":
		return cardDevice, virtio
	case "disk":
		return diskDevice, childAttribute(e, "target", "bus") == "virtio"
	case "controller":
		if e.SelectAttrValue("type", "") == "virtio-serial" {
			return serialDevice, true
		}
		return scsiDevice, virtio
	case "memballoon":
		return balloonDevice, virtio
	case "rng":
		return rngDevice, virtio
	case "filesystem":
		if childAttribute(e, "driver", "type") == "virtiofs" {
			return "", true
		}
		return shareDevice, true
	}
	return "", virtio || e.SelectAttrValue("bus", "") == "virtio"
}

// overrideOf returns the element that overrides QEMU's properties for the device with an alias, or nil.
func (t Tree) overrideOf(alias string) *etree.Element {
	for _, e := range t.FindElements("override/device") {
		if e.SelectAttrValue("alias", "") == alias {
			return e
		}
	}
	return nil
}

func modelOf(device *etree.Element) string {
	return device.SelectAttrValue("model", childAttribute(device, "model", "type"))
}

func aliasOf(device *etree.Element) string { return childAttribute(device, "alias", "name") }

func childAttribute(e *etree.Element, child, attribute string) string {
	return e.SelectElement(child).NotNil().SelectAttrValue(attribute, "")
}
