package guestxml

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// At each checkpoint, QEMU saves the state of 1024 queues for a virtio 1.0 device, and only the existing queues for a
// legacy device (virtio 0.9). libvirt has no model for the latter, so tuning gives each device an alias, and overrides
// QEMU's properties for that alias. The device keeps its PCI address, and thereby its name in the guest.
//
// QEMU's -global would also convert the devices that are added later, which can exhaust the guest's I/O ports.

const (
	// legacyVirtio describes the change. Its Is lists the added overrides.
	legacyVirtio = "queues: virtio 0.9 instead of 1.0"
	// aliasPrefix starts the aliases that tuning assigns. libvirt keeps only those that start with "ua-".
	aliasPrefix = "ua-hamgr-"
	// driverAssumed is the attribute of the recorded changes with which the user has vouched for the guest's driver.
	driverAssumed = "legacy-driver"
)

// A legacy device needs I/O ports, which the firmware assigns to each PCIe port or PCI bridge in a window of 4 KiB.
// Beside the root bus, SeaBIOS has room for 14 windows and OVMF for 9.
const (
	biosWindows  = 14
	uefiWindows  = 9
	spareWindows = 3 // for devices that the user adds later, such as an e1000e card

	tooFewPorts = "the guest has too few I/O ports"
)

// withLegacyDriver matches libosinfo's identifiers of the systems whose kernels have CONFIG_VIRTIO_PCI_LEGACY. The
// enterprise distributions are limited to known versions, because a major release often drops old drivers.
var withLegacyDriver = regexp.MustCompile(`^https?://(` +
	`(debian\.org/debian|ubuntu\.com/ubuntu|fedoraproject\.org/fedora|archlinux\.org/archlinux)/|` +
	`(redhat\.com/rhel|centos\.org/centos(-stream)?|almalinux\.org/almalinux|rockylinux\.org/rocky|oracle\.com/ol)` +
	`/[7-9]\b|(suse\.com/sles?|opensuse\.org/opensuse)/15\b)`)

// AssumeLegacyDriver returns a definition that TunedXML gives legacy virtio devices whatever its operating system is.
// UntunedXML removes the assumption.
func AssumeLegacyDriver(text string) (string, error) {
	t, err := ReadTree(text)
	if err != nil {
		return "", err
	}
	t.record().CreateAttr(driverAssumed, "yes")
	return t.String(), nil
}

// hasLegacyDriver reports whether the guest is known to support legacy devices.
func hasLegacyDriver(d *libvirtxml.Domain) bool {
	assumed := asTree(d).Own(tunedSpace).NotNil().SelectAttr(driverAssumed) != nil
	return assumed || withLegacyDriver.MatchString(osID(d)) && !IsWindows(d)
}

// KeptModern lists the devices that have a legacy form but cannot use it, with the reasons.
func KeptModern(d *libvirtxml.Domain) []apiv1.LeftOut {
	_, kept := asTree(d).planLegacyVirtio()
	return kept
}

// planLegacyVirtio divides the virtio 1.0 devices that have a legacy form into those that can use it and the others.
func (t Tree) planLegacyVirtio() (convert []virtioDevice, kept []apiv1.LeftOut) {
	obstacle, windows := t.legacyObstacle(), t.ioWindows()
	if obstacle == "" && t.hasUserArguments() {
		obstacle = "the definition has its own arguments or overrides for QEMU"
	}

	for _, v := range t.virtioDevices() {
		if v.legacy || v.driver == "" {
			continue
		}
		why := cmp.Or(obstacle, v.legacyObstacle())
		if why == "" && !claimWindow(windows, v.Element, t.maxWindows()-spareWindows) {
			why = tooFewPorts
		}
		if why != "" {
			kept = append(kept, apiv1.LeftOut{What: v.name(), Why: why})
			continue
		}
		convert = append(convert, v)
	}
	return convert, kept
}

// legacyObstacle returns why none of a guest's devices can be converted, or "".
func (t Tree) legacyObstacle() string {
	arch := t.FindElement("os/type").NotNil().SelectAttrValue("arch", "")
	switch {
	case arch != "x86_64" && arch != "i686":
		return "the guest is not an x86 machine"
	case t.SelectElement("launchSecurity") != nil:
		return "the guest's memory is encrypted"
	case len(t.Devices("iommu")) > 0:
		return "the guest has an IOMMU"
	}
	return ""
}

// driverOverride returns the device type that an override must select, if any. A transitional device lacks the
// properties that select virtio 0.9.
func (v virtioDevice) driverOverride() string {
	if modelOf(v.Element) == transitional {
		return v.driver
	}
	return ""
}

// name identifies a device in messages.
func (v virtioDevice) name() string {
	detail := cmp.Or(childAttribute(v.Element, "mac", "address"), targetOf(v.Element), v.SelectAttrValue("type", ""))
	return strings.TrimSpace(v.Tag + " " + detail)
}

// ioWindows returns the buses that have an I/O window, except for the root bus. Every conventional bridge counts, and
// so does a PCIe port unless its devices are known to have no I/O ports.
func (t Tree) ioWindows() map[uint64]bool {
	windows, portless := map[uint64]bool{}, map[*etree.Element]bool{}
	for _, c := range t.pciControllers() {
		portless[c] = true // A bridge's window is a part of its parent's.
		if strings.HasSuffix(modelOf(c), "pci-bridge") {
			windows[numberIn(c, "index")] = true
		}
	}
	for _, v := range t.virtioDevices() {
		portless[v.Element] = !v.legacy && modelOf(v.Element) != transitional
	}
	for _, address := range t.pciAddresses() {
		if device := address.Parent(); !portless[device] && !strings.HasSuffix(modelOf(device), "xhci") {
			windows[busOf(device)] = true
		}
	}
	delete(windows, 0)
	return windows
}

func (t Tree) maxWindows() int {
	if childAttribute(t.Element, "os", "firmware") == "efi" || t.FindElement("os/loader") != nil {
		return uefiWindows
	}
	return biosWindows
}

// claimWindow adds the I/O window that a legacy device needs. It returns false if that would exceed the limit.
func claimWindow(windows map[uint64]bool, device *etree.Element, limit int) bool {
	bus := busOf(device)
	if bus != 0 && len(windows) < limit {
		windows[bus] = true
	}
	return bus == 0 || windows[bus]
}

func busOf(device *etree.Element) uint64 { return numberIn(device.SelectElement("address"), "bus") }

// useLegacyVirtio converts as many devices as possible, and returns the overrides that it has added.
func (t Tree) useLegacyVirtio() (added string) {
	convert, _ := t.planLegacyVirtio()
	for _, v := range convert {
		if !strings.HasPrefix(aliasOf(v.Element), "ua-") {
			Put(v.Element, "alias", Build("alias", libvirtxml.DomainAlias{Name: t.unusedAlias()}))
		}
		override := addChild(t.qemuElement("override"), "device")
		override.CreateAttr("alias", aliasOf(v.Element))
		frontend := addChild(override, "frontend")
		set := func(name, kind, value string) {
			p := addChild(frontend, "property")
			p.CreateAttr("name", name)
			p.CreateAttr("type", kind)
			p.CreateAttr("value", value)
		}
		if driver := v.driverOverride(); driver != "" {
			set("driver", "string", driver)
		}
		set("disable-legacy", "string", "off")
		set("disable-modern", "bool", "true")
		added += Text(override)
	}
	return added
}

// unusedAlias returns an alias that occurs nowhere in the definition, not even for a device that has been removed.
func (t Tree) unusedAlias() string {
	text := t.String()
	for n := 1; ; n++ {
		if alias := fmt.Sprint(aliasPrefix, n); !strings.Contains(text, alias) {
			return alias
		}
	}
}

// legacyProperties matches the properties that useLegacyVirtio sets for a device.
var legacyProperties = regexp.MustCompile(
	`^(driver=virtio-(net|blk|scsi|serial|balloon|rng|9p)-pci,)?disable-legacy=off,disable-modern=true,$`)

// isLegacyOverride reports whether a device's override sets exactly what useLegacyVirtio sets.
func isLegacyOverride(device *etree.Element) bool {
	var properties strings.Builder
	for _, p := range device.FindElements("*/*") {
		if len(p.Attr) != 3 { // A second name or value, in a namespace, could hide the one that libvirt reads.
			return false
		}
		properties.WriteString(p.SelectAttrValue("name", "") + "=" + p.SelectAttrValue("value", "") + ",")
	}
	return legacyProperties.MatchString(properties.String())
}

// onlyLegacyOverrides reports whether an <override> element, which may be nil, does nothing but select virtio 0.9.
func onlyLegacyOverrides(override *etree.Element) bool {
	return len(slices.DeleteFunc(override.NotNil().ChildElements(), isLegacyOverride)) == 0
}

// LegacyAliases returns the aliases of the devices that tuning has converted, including those removed since.
func LegacyAliases(d *libvirtxml.Domain) []string { return asTree(d).legacyAliases() }

func (t Tree) legacyAliases() (aliases []string) {
	for _, e := range t.FindElements("override/device") {
		if isLegacyOverride(e) {
			aliases = append(aliases, e.SelectAttrValue("alias", ""))
		}
	}
	return aliases
}

// RemoveOverride removes the override of QEMU's properties for the device with an alias, if there is one.
func (t Tree) RemoveOverride(alias string) {
	e := t.overrideOf(alias)
	if e == nil {
		return
	}
	if len(e.Parent().ChildElements()) == 1 {
		e = e.Parent()
	}
	removeLine(e)
}

// restoreModernVirtio removes the overrides that useLegacyVirtio has added, and its aliases. It finds a device by its
// alias alone, because a disk's source differs on each host. It returns false if the user has edited an override.
func (t Tree) restoreModernVirtio(added string) (complete bool) {
	complete = true
	for _, e := range parseElements(added) {
		alias := e.SelectAttrValue("alias", "")
		if current := t.overrideOf(alias); current != nil && !isLegacyOverride(current) {
			complete = false
			continue
		}
		t.RemoveOverride(alias)
		for _, a := range t.FindElements("devices/*/alias") {
			if aliasOf(a.Parent()) == alias && strings.HasPrefix(alias, aliasPrefix) {
				removeLine(a)
			}
		}
	}
	return complete
}

// ownOverrides returns the overrides for the aliases that tuning has assigned.
func (t Tree) ownOverrides() (text string) {
	for _, alias := range t.legacyAliases() {
		if strings.HasPrefix(alias, aliasPrefix) {
			text += Text(t.overrideOf(alias))
		}
	}
	return text
}
