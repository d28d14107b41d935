package guestxml

import (
	"fmt"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
)

// MoreInFlight is advice for guests that serve downloads. A TCP sender waits for a checkpoint whenever its send buffer,
// 4 MiB by default, is full.
const MoreInFlight = "larger TCP buffers in the guest speed up downloads from it: " +
	"sysctl -w net.ipv4.tcp_wmem='4096 16384 33554432'"

// The share of each device in the pause time of an idle guest from virt-install, in percent, as measured without KVM.
// The shares are smaller in a guest that writes much memory.
const (
	serialPercent  = 7
	videoPercent   = 25
	balloonPercent = 5
	rngPercent     = 5
	modernPercent  = 8 // virtio 1.0 instead of 0.9
)

// waitsPerQueue is how often the host's kernel waits for an RCU grace period for each queue in each checkpoint, with
// KVM. QEMU removes every queue from two of KVM's I/O buses, and adds it to them again.
const waitsPerQueue = 4

// allQueues is the cost of any virtio device, although most of them use only one or two queues.
const allQueues = "QEMU saves the state of 1024 queues for it"

// defaultPorts is the default number of ports of a virtio-serial controller.
const defaultPorts = 31

// slowPart is a part of a definition that lengthens every pause. hamgr check reports it, and hamgr tune changes it.
type slowPart struct {
	core.SlowDevice
	percent int      // its share of an idle guest's pause time
	changes []change // empty if the guest may depend on the part
}

// SlowDevices returns the devices that lengthen a guest's pauses. The result is never nil.
func SlowDevices(d *libvirtxml.Domain) []core.SlowDevice {
	list := []core.SlowDevice{}
	for _, s := range findSlowParts(d) {
		list = append(list, s.SlowDevice)
	}
	return list
}

// Better returns how many changes TunedXML would make, and the share of the pause time that they save, in percent.
func Better(d *libvirtxml.Domain) (changes, percent int) {
	for _, s := range findSlowParts(d) {
		if len(s.changes) > 0 {
			changes += len(s.changes)
			percent += s.percent
		}
	}
	return changes, percent
}

// findSlowParts lists the slow parts of a definition. The serial controller comes first, because with KVM its grace
// periods can take longer than all the rest.
func findSlowParts(d *libvirtxml.Domain) (list []slowPart) {
	if d == nil || d.Devices == nil {
		return nil
	}
	add := func(name string, percent int, queues uint, why, advice string, changes ...change) {
		cost := why
		if percent > 0 {
			cost = fmt.Sprintf("about %d%% of an idle guest's pause time: %s", percent, why)
		}
		if queues > 0 && d.Type == "kvm" {
			cost += fmt.Sprintf("; with KVM, the kernel waits %d times for it in each pause", queues*waitsPerQueue)
		}
		list = append(list, slowPart{core.SlowDevice{Name: name, Cost: cost, Better: advice}, percent, changes})
	}

	for i, c := range d.Devices.Controllers {
		if needed := portsNeeded(d, c); hasDefaultPorts(c) && needed < defaultPorts {
			add("serial controller", serialPercent, 2*(defaultPorts+1),
				fmt.Sprintf("QEMU reinitializes %d ports, of which the guest needs %d", defaultPorts, needed),
				fmt.Sprintf("ports='%d' in <controller type='virtio-serial'>", needed), fewerPorts(i, needed))
		}
	}

	for i, card := range d.Devices.Videos {
		advice := "<model type='vga'/> in <video>"
		if i > 0 { // libvirt allows VGA only for the first card.
			advice = "remove the second <video>"
		}
		switch card.Model.Type {
		case "virtio":
			add("graphics card", videoPercent, 0, "its framebuffer is part of every checkpoint",
				advice, plainVideo(d)...)
		case "qxl": // The guest's driver may depend on the card, so hamgr tune keeps it.
			add("graphics card", 0, 0, "QXL adds its whole screen to every checkpoint, 8 MB at 1920x1080", advice)
		}
	}

	if b := d.Devices.MemBalloon; b != nil && isVirtio(b.Model) {
		add("memory balloon", balloonPercent, 3, allQueues,
			"<memballoon model='none'/>, unless you resize the guest's memory while it runs", withoutBalloon(d)...)
	}
	for i, r := range d.Devices.RNGs {
		if isVirtio(r.Model) {
			add("random numbers", rngPercent, 1, allQueues,
				"remove <rng>, if /proc/cpuinfo in the guest lists rdrand", withoutRNG(i, r)...)
		}
	}

	// virt-v2v adds a vsock to every guest that has a driver for it. One with a fixed address is probably in use.
	if v := d.Devices.VSock; v != nil && (v.CID == nil || v.CID.Auto == "yes") {
		add("vsock", 0, 0, "only restart mode can protect a guest that has one", "remove <vsock>",
			change{what: "no vsock device", kind: "vsock"})
	}

	changes, legacy := fewerQueues(d)
	if legacy {
		add("virtio 1.0", modernPercent, 0,
			"QEMU saves the state of 1024 queues for each network card, disk and serial controller",
			"virtio 0.9, as hamgr tune sets it", changes...)
	} else if len(changes) > 0 {
		var advice []string
		for _, c := range changes {
			advice = append(advice, strings.TrimPrefix(c.what, "queues: "))
		}
		add("queues", 0, 0, "with KVM, the kernel waits 4 times in each pause for each queue that has an ioeventfd",
			"as hamgr tune sets it: "+strings.Join(advice, ", "), changes...)
	}
	return list
}

// isVirtio also matches the models virtio-transitional and virtio-non-transitional.
func isVirtio(model string) bool { return strings.HasPrefix(model, "virtio") }

// hasDefaultPorts reports whether c is a virtio-serial controller whose number of ports was not reduced.
func hasDefaultPorts(c libvirtxml.DomainController) bool {
	reduced := c.VirtIOSerial != nil && c.VirtIOSerial.Ports != nil && *c.VirtIOSerial.Ports < defaultPorts
	return c.Type == "virtio-serial" && !reduced
}

// portsNeeded returns how many ports a virtio-serial controller must have. The minimum is two: port 0 is reserved for
// a console, and the guest agent needs another one.
func portsNeeded(d *libvirtxml.Domain, c libvirtxml.DomainController) uint {
	highest := uint(1)
	use := func(a *libvirtxml.DomainAddress) {
		serial := valueOrZero(valueOrZero(a).VirtioSerial)
		if valueOrZero(serial.Controller) == valueOrZero(c.Index) {
			highest = max(highest, valueOrZero(serial.Port))
		}
	}
	for _, x := range d.Devices.Channels {
		use(x.Address)
	}
	for _, x := range d.Devices.Consoles {
		use(x.Address)
	}
	return highest + 1
}
