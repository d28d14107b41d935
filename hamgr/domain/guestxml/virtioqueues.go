package guestxml

import (
	"maps"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// maxLegacyDevices is how many devices can use virtio 0.9. Each is behind its own PCIe port, which takes 4 KiB of the
// 36 KiB of I/O space that a BIOS can assign.
const maxLegacyDevices = 6

// fewerQueues returns arguments that make QEMU handle fewer queues at each checkpoint:
//
//   - With virtio 0.9, QEMU saves only the queues that exist. legacy reports that this change is included.
//   - With KVM, devices that are rarely used do without ioeventfd.
//   - With KVM, a disk has one queue instead of one for each vCPU. A single QEMU thread serves them all anyway.
//
// It changes nothing if the user has added arguments for QEMU, because they could conflict.
func fewerQueues(d *libvirtxml.Domain) (changes []change, legacy bool) {
	if hasUserArguments(d) {
		return nil, false
	}
	add := func(what string, properties ...string) {
		c := change{what: "queues: " + what}
		for _, p := range properties {
			c.args = append(c.args, "-global", p)
		}
		changes = append(changes, c)
	}

	counts := countVirtioDevices(d)
	legacy = canUseLegacyVirtio(d, counts)
	if legacy {
		var properties []string
		for _, device := range slices.Sorted(maps.Keys(counts)) {
			properties = append(properties, device+".disable-legacy=off", device+".disable-modern=on")
		}
		add("virtio 0.9 instead of 1.0", properties...)
	}

	if d.Type != "kvm" {
		return changes, legacy
	}
	if counts[serialDevice] > 0 {
		add("no ioeventfd for the serial controller", serialDevice+".ioeventfd=off")
	}
	if b := d.Devices.MemBalloon; b != nil && isVirtio(b.Model) && withoutBalloon(d) == nil {
		add("no ioeventfd for the memory balloon", "virtio-balloon-pci.ioeventfd=off")
	}
	if slices.ContainsFunc(d.Devices.RNGs, isKeptRNG) {
		add("no ioeventfd for the random number device", "virtio-rng-pci.ioeventfd=off")
	}
	if counts[diskDevice] > 0 && valueOrZero(d.VCPU).Value > 1 &&
		!slices.ContainsFunc(d.Devices.Disks, hasQueueSettings) {
		add("one for each disk", diskDevice+".num-queues=1")
	}
	return changes, legacy
}

// isKeptRNG reports whether r is a virtio device that tuning does not remove.
func isKeptRNG(r libvirtxml.DomainRNG) bool { return isVirtio(r.Model) && withoutRNG(0, r) == nil }

func hasQueueSettings(disk libvirtxml.DomainDisk) bool {
	driver := valueOrZero(disk.Driver)
	return driver.Queues != nil || driver.IOThread != nil || driver.IOThreads != nil
}

// hasUserArguments reports whether the definition passes anything to QEMU, apart from the arguments of a standby.
func hasUserArguments(d *libvirtxml.Domain) bool {
	commandline := valueOrZero(d.QEMUCommandline)
	var args []string
	for _, a := range commandline.Args {
		args = append(args, a.Value)
	}
	return d.QEMUOverride != nil || len(commandline.Envs) > 0 || len(withoutIncoming(args)) > 0
}

// countVirtioDevices counts the network cards, disks and serial controllers, by QEMU's device name.
func countVirtioDevices(d *libvirtxml.Domain) map[string]int {
	counts := map[string]int{}
	for _, n := range d.Devices.Interfaces {
		if isVirtio(valueOrZero(n.Model).Type) {
			counts[cardDevice]++
		}
	}
	for _, disk := range d.Devices.Disks {
		if valueOrZero(disk.Target).Bus == "virtio" {
			counts[diskDevice]++
		}
	}
	for _, c := range d.Devices.Controllers {
		if c.Type == "virtio-serial" {
			counts[serialDevice]++
		}
	}
	return counts
}

// canUseLegacyVirtio reports whether the guest is of the kind with which virtio 0.9 was tested: an emulated Debian
// guest with a BIOS, whose virtio devices have default settings.
func canUseLegacyVirtio(d *libvirtxml.Domain, counts map[string]int) bool {
	total := counts[cardDevice] + counts[diskDevice] + counts[serialDevice]
	if d.Type == "kvm" || total == 0 || total > maxLegacyDevices || !isDebianWithBIOS(d) {
		return false
	}
	v := d.Devices
	customized := slices.ContainsFunc(v.Interfaces, isCustomCard) ||
		slices.ContainsFunc(v.Disks, isCustomDisk) ||
		slices.ContainsFunc(v.Controllers, isCustomSerial)
	return !customized && d.LaunchSecurity == nil && v.IOMMU == nil
}

func isDebianWithBIOS(d *libvirtxml.Domain) bool {
	isDebian := strings.Contains(osID(d), "//debian.org/debian/")
	return isDebian && Machine(d).Arch == "x86_64" && d.OS.Firmware == "" && d.OS.Loader == nil
}

func isCustomCard(n libvirtxml.DomainInterface) bool {
	model := valueOrZero(n.Model).Type
	return isVirtio(model) && (model != "virtio" || !HasTap(n) || n.Driver != nil)
}

func isCustomDisk(disk libvirtxml.DomainDisk) bool {
	driver := valueOrZero(disk.Driver)
	settings := disk.Model + driver.IOMMU + driver.ATS + driver.Packed + driver.PagePerVQ
	return valueOrZero(disk.Target).Bus == "virtio" && (settings != "" || hasQueueSettings(disk))
}

func isCustomSerial(c libvirtxml.DomainController) bool {
	return c.Type == "virtio-serial" && (c.Model != "" || c.Driver != nil)
}
