package guestxml

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"libvirt.org/go/libvirtxml"
)

// tunedSpace is the name space of hamgr's element in the metadata of a tuned definition, which notes each change.
const tunedSpace = "urn:hamgr:tuned:1"

// MoreInFlight is for the sender of a download, who waits for a checkpoint after as much as it may keep: 4 MiB by default.
const MoreInFlight = "larger TCP buffers in the guest speed up downloads from it: sysctl -w net.ipv4.tcp_wmem='4096 16384 33554432'"

// Better says how many changes would make a guest's pauses shorter, as far as the guest does not use what they change, and the share of its pauses that this
// saves, in percent.
func Better(d *libvirtxml.Domain) (changes, percent int) {
	for _, s := range slowIn(d) {
		if len(s.changes) > 0 {
			changes, percent = changes+len(s.changes), percent+s.percent
		}
	}
	return changes, percent
}

// change replaces an element of a definition.
type change struct {
	what string
	kind string                              // of device; "": it is about arguments for QEMU
	n    int                                 // which of them, in the order of the definition
	to   func(*etree.Element) *etree.Element // gets a copy of the device; nil: it goes
	args []string                            // for QEMU
}

// TunedXML is a definition without what makes pauses long, as far as the guest does not use it. Changes that the caller does not take are left out.
func TunedXML(text string, takes func(what string) bool) (string, []client.Change, error) {
	t, err := ReadTree(text)
	if err != nil {
		return "", nil, err
	}
	d, err := t.Domain()
	if err != nil {
		return "", nil, err
	}
	all := map[string][]*etree.Element{} // as they are counted before any of them goes
	list := []client.Change{}
	for _, s := range slowIn(d) {
		for _, c := range s.changes {
			if !takes(c.what) {
				continue
			}
			if all[c.kind] == nil {
				all[c.kind] = t.Devices(c.kind)
			}
			list = append(list, t.apply(c, all[c.kind]))
		}
	}
	if len(list) == 0 {
		return text, list, nil
	}
	t.note(append(t.noted(), list...))
	return t.String(), list, nil
}

func (t Tree) apply(c change, devices []*etree.Element) client.Change {
	if c.kind == "" {
		was := Text(t.SelectElement("commandline"))
		t.addArguments(c.args...)
		return client.Change{What: c.what, Was: was, Is: Text(t.SelectElement("commandline"))}
	}
	old := devices[c.n]
	done := client.Change{What: c.what, Was: Text(old)}
	if c.to == nil {
		removeLine(old)
		return done
	}
	is := c.to(old.Copy())
	done.Is = Text(is)
	old.Parent().InsertChildAt(old.Index(), is)
	old.Remove()
	return done
}

// UntunedXML takes back what TunedXML has changed, and names what somebody has changed since, which stays.
func UntunedXML(text string) (out string, back []client.Change, left []string, err error) {
	back = []client.Change{}
	t, err := ReadTree(text)
	if err != nil {
		return "", nil, nil, err
	}
	changes := t.noted()
	if len(changes) == 0 {
		return text, back, nil, nil
	}
	t.note(nil)
	for _, c := range slices.Backward(changes) {
		if t.takeBack(c) {
			back = append(back, client.Change{What: c.What, Was: c.Is, Is: c.Was})
		} else {
			left = append(left, c.What)
		}
	}
	return t.String(), back, left, nil
}

func (t Tree) takeBack(c client.Change) bool {
	was, is := element(c.Was), element(c.Is)
	kind := cmp.Or(was, is)
	if kind == nil {
		return false
	}
	parent := t.Element
	if kind.Tag != "commandline" {
		parent = t.SelectElement("devices").NotNil()
	}
	there := parent.SelectElements(kind.Tag)
	if is == nil { // it was taken out
		if len(there) > 0 { // its user has another one
			return false
		}
		parent.AddChild(t.withoutTakenAddress(was, nil))
		return true
	}
	for _, e := range there {
		if words(e) != words(is) {
			continue
		}
		if was != nil {
			parent.InsertChildAt(e.Index(), t.withoutTakenAddress(was, e))
		}
		removeLine(e)
		return true
	}
	return false
}

// withoutTakenAddress leaves a device that comes back without its address, if another one than that in its place has it now.
func (t Tree) withoutTakenAddress(device, inPlace *etree.Element) *etree.Element {
	own := device.SelectElement("address")
	for other := range t.SelectElement("devices").NotNil().ChildElementsSeq() {
		if a := other.SelectElement("address"); a != nil && own != nil && other != inPlace && sameAttributes(a, own) {
			own.Remove()
			break
		}
	}
	return device
}

func sameAttributes(a, b *etree.Element) bool {
	return len(a.Attr) == len(b.Attr) && !slices.ContainsFunc(a.Attr, func(x etree.Attr) bool { return b.SelectAttrValue(x.Key, "") != x.Value })
}

// words are what libvirtxml knows of an element, so that two of them can be compared. What libvirt adds by itself from some version on does not count.
func words(e *etree.Element) string {
	t := Tree{etree.NewElement("domain")}
	t.CreateAttr("xmlns:qemu", qemuSpace)
	parent := t.Element
	if e.Tag != "commandline" {
		parent = t.CreateElement("devices")
	}
	parent.AddChild(e.Copy())
	d, err := t.Domain()
	if err != nil {
		return Text(e)
	}
	text, err := d.Marshal()
	if err != nil {
		return Text(e)
	}
	return text
}

// noted are the changes that the metadata tell of.
func (t Tree) noted() (list []client.Change) {
	for c := range t.Own(tunedSpace).NotNil().ChildElementsSeq() {
		in := func(name string) string { return c.SelectElement(name).NotNil().Text() }
		list = append(list, client.Change{What: in("what"), Was: in("was"), Is: in("is")})
	}
	return list
}

func (t Tree) note(changes []client.Change) {
	if len(changes) == 0 {
		t.SetOwn(tunedSpace, nil)
		return
	}
	e := etree.NewElement("tuned")
	e.CreateAttr("xmlns", tunedSpace)
	for _, c := range changes {
		e.AddChild(Build("change", c))
	}
	t.SetOwn(tunedSpace, e)
}

func fewerPorts(n int, needs uint) change {
	return change{what: fmt.Sprintf("serial controller: %d ports instead of %d", needs, mostPorts), kind: "controller", n: n, to: func(c *etree.Element) *etree.Element {
		c.CreateAttr("ports", fmt.Sprint(needs))
		return c
	}}
}

// plainVideo leaves a second screen, 3D and a size that somebody has chosen. Windows would take it for new hardware.
func plainVideo(d *libvirtxml.Domain) []change {
	v := d.Devices.Videos[0]
	m := v.Model
	if len(d.Devices.Videos) > 1 || IsWindows(d) || m.Heads > 1 || m.Accel != nil || m.Resolution != nil || m.Blob != "" || v.Driver != nil ||
		slices.ContainsFunc(d.Devices.Graphics, usesGL) {
		return nil
	}
	return []change{{what: "video: VGA instead of virtio", kind: "video", to: func(e *etree.Element) *etree.Element {
		Put(e, "model", Build("model", libvirtxml.DomainVideoModel{Type: "vga", VRam: 16384, Heads: 1, Primary: "yes"})) // as libvirt writes it
		return e
	}}}
}

func usesGL(g libvirtxml.DomainGraphic) bool {
	return g.EGLHeadless != nil || g.Spice != nil && g.Spice.GL != nil && g.Spice.GL.Enable == "yes" || g.SDL != nil && g.SDL.GL != nil && g.SDL.GL.Enable == "yes"
}

// withoutBalloon leaves one that somebody has set, or that keeps the guest below its maximum.
func withoutBalloon(d *libvirtxml.Domain) []change {
	b := *d.Devices.MemBalloon
	if b.AutoDeflate != "" || b.FreePageReporting != "" || b.Driver != nil || b.Stats != nil ||
		d.CurrentMemory != nil && uint64(d.CurrentMemory.Value)*Unit(d.CurrentMemory.Unit) < MemoryOf(d) {
		return nil
	}
	return []change{{what: "no memory balloon", kind: "memballoon", to: func(*etree.Element) *etree.Element {
		return Build("memballoon", libvirtxml.DomainMemBalloon{Model: "none"})
	}}}
}

// withoutRNG leaves one that somebody has set.
func withoutRNG(n int, r libvirtxml.DomainRNG) []change {
	if r.Rate != nil || r.Driver != nil || r.Backend == nil || r.Backend.Random == nil || r.Backend.Random.Device != "/dev/urandom" {
		return nil
	}
	return []change{{what: "no random number device", kind: "rng", n: n}}
}

// system is what libosinfo calls the guest's.
var system = regexp.MustCompile(`<(?:\w+:)?os\s[^>]*\bid=["']([^"']+)`)

func systemOf(d *libvirtxml.Domain) string {
	if d.Metadata == nil {
		return ""
	}
	found := append(system.FindStringSubmatch(d.Metadata.XML), "", "")
	return found[1]
}

// IsWindows also knows one whose definition does not name its system: only Windows is offered Hyper-V.
func IsWindows(d *libvirtxml.Domain) bool {
	return strings.Contains(systemOf(d), "microsoft.com") || d.Features != nil && d.Features.HyperV != nil
}

// fewerQueues has QEMU set up fewer queues at each checkpoint. Virtio 0.9 has it write down those that there are. With KVM, those of devices that are in
// no hurry do without ioeventfd, and a disk has one queue, and not one for each processor: QEMU serves all of them by one thread anyway. Arguments for QEMU that are in
// the definition already are their user's choice, and stay alone.
func fewerQueues(d *libvirtxml.Domain) (changes []change, legacy bool) {
	if hasOwnArguments(d) {
		return nil, false
	}
	add := func(what string, properties ...string) {
		c := change{what: "queues: " + what}
		for _, p := range properties {
			c.args = append(c.args, "-global", p)
		}
		changes = append(changes, c)
	}
	has := virtioDevices(d)
	if legacy = mayBeLegacy(d, has); legacy {
		var properties []string
		for _, device := range slices.Sorted(maps.Keys(has)) {
			properties = append(properties, device+".disable-legacy=off", device+".disable-modern=on")
		}
		add("virtio 0.9 instead of 1.0", properties...)
	}
	if d.Type == "kvm" {
		for _, u := range unhurriedDevices(d, has) {
			add("no ioeventfd for the "+u.name, u.device+".ioeventfd=off")
		}
		if has[diskDevice] > 0 && d.VCPU != nil && d.VCPU.Value > 1 && !slices.ContainsFunc(d.Devices.Disks, hasQueues) {
			add("one for each disk", diskDevice+".num-queues=1")
		}
	}
	return changes, legacy
}

type unhurried struct{ name, device string }

// unhurriedDevices are the serial controller, which the guest's agent uses, and what stays although most guests do not need it.
func unhurriedDevices(d *libvirtxml.Domain, has map[string]int) (list []unhurried) {
	if has[serialDevice] > 0 {
		list = append(list, unhurried{"serial controller", serialDevice})
	}
	if b := d.Devices.MemBalloon; b != nil && isVirtio(b.Model) && withoutBalloon(d) == nil {
		list = append(list, unhurried{"memory balloon", "virtio-balloon-pci"})
	}
	if slices.ContainsFunc(d.Devices.RNGs, func(r libvirtxml.DomainRNG) bool { return isVirtio(r.Model) && withoutRNG(0, r) == nil }) {
		list = append(list, unhurried{"random number device", "virtio-rng-pci"})
	}
	return list
}

func hasQueues(disk libvirtxml.DomainDisk) bool {
	x := disk.Driver
	return x != nil && (x.Queues != nil || x.IOThread != nil || x.IOThreads != nil)
}

func hasOwnArguments(d *libvirtxml.Domain) bool {
	c := d.QEMUCommandline
	if c == nil {
		return d.QEMUOverride != nil
	}
	var args []string
	for _, a := range c.Args {
		args = append(args, a.Value)
	}
	return d.QEMUOverride != nil || len(c.Envs) > 0 || len(withoutIncoming(args)) > 0 // those of a guest that was a standby are hamgr's
}

// Names that QEMU has for devices.
const (
	cardDevice   = "virtio-net-pci"
	diskDevice   = "virtio-blk-pci"
	serialDevice = "virtio-serial-pci"
)

// virtioDevices counts those whose queues matter, by QEMU's names of them.
func virtioDevices(d *libvirtxml.Domain) map[string]int {
	has := map[string]int{}
	for _, n := range d.Devices.Interfaces {
		if n.Model != nil && isVirtio(n.Model.Type) {
			has[cardDevice]++
		}
	}
	for _, disk := range d.Devices.Disks {
		if disk.Target != nil && disk.Target.Bus == "virtio" {
			has[diskDevice]++
		}
	}
	for _, c := range d.Devices.Controllers {
		if c.Type == "virtio-serial" {
			has[serialDevice]++
		}
	}
	return has
}

// mostLegacy devices of virtio 0.9 have room: behind a port of its own, each takes 4 of the 36 KiB of I/O ports that a BIOS has to give.
const mostLegacy = 6

// mayBeLegacy says that virtio 0.9 was tried with such a guest: a Debian with a BIOS, and devices of which nobody has asked anything special.
func mayBeLegacy(d *libvirtxml.Domain, has map[string]int) bool {
	count := 0
	for _, n := range has {
		count += n
	}
	o, v := d.OS, d.Devices
	if d.Type == "kvm" || count == 0 || count > mostLegacy || !strings.Contains(systemOf(d), "//debian.org/debian/") || o == nil || o.Type == nil || o.Type.Arch != "x86_64" ||
		o.Firmware != "" || o.Loader != nil || d.LaunchSecurity != nil || v.IOMMU != nil {
		return false
	}
	return !slices.ContainsFunc(v.Interfaces, func(n libvirtxml.DomainInterface) bool {
		return n.Model != nil && isVirtio(n.Model.Type) && (n.Model.Type != "virtio" || !HasTap(n) || n.Driver != nil)
	}) && !slices.ContainsFunc(v.Disks, func(disk libvirtxml.DomainDisk) bool {
		x := disk.Driver
		return disk.Target != nil && disk.Target.Bus == "virtio" && (disk.Model != "" || hasQueues(disk) || x != nil && x.IOMMU+x.ATS+x.Packed+x.PagePerVQ != "")
	}) && !slices.ContainsFunc(v.Controllers, func(c libvirtxml.DomainController) bool {
		return c.Type == "virtio-serial" && (c.Model != "" || c.Driver != nil)
	})
}

// SlowDevices are those of a guest; an empty list, and not nil, if it has none.
func SlowDevices(d *libvirtxml.Domain) []core.SlowDevice {
	list := []core.SlowDevice{}
	for _, s := range slowIn(d) {
		list = append(list, s.SlowDevice)
	}
	return list
}

// slow is something in a guest's definition that lengthens each of its pauses. hamgr check tells of it, and hamgr tune changes it.
type slow struct {
	core.SlowDevice
	percent int      // of an idle guest's pauses
	changes []change // none: the guest may use what it has
}

// What each takes of the pauses of an idle guest that virt-install has made, in percent, as measured without KVM. The pauses of one that writes much
// are longer, and not because of these.
const (
	ofSerial, ofVideo, ofBalloon, ofRNG, ofModern = 7, 25, 5, 5, 8
)

// With KVM, the host's kernel waits for a grace period whenever QEMU takes a queue off one of KVM's two buses or puts it there, and so do all
// queues at each checkpoint. These waits decide the order here: those for the serial controller may take longer than all the rest.
const waitsPerQueue = 4

// allQueues is what QEMU does for every virtio device, of which most have one queue or two.
const allQueues = "QEMU saves the state of 1024 queues for it"

// mostPorts is how many a virtio-serial controller has if nobody says otherwise.
const mostPorts = 31

// slowIn is the one place that knows what is slow, and what is better.
func slowIn(d *libvirtxml.Domain) (list []slow) {
	if d == nil || d.Devices == nil {
		return nil
	}
	add := func(name string, percent int, queues uint, why, better string, changes ...change) {
		cost := fmt.Sprintf("about %d%% of an idle guest's pause time: %s", percent, why)
		if percent == 0 {
			cost = why
		}
		if queues > 0 && d.Type == "kvm" {
			cost += fmt.Sprintf("; with KVM, the kernel waits %d times for it in each pause", queues*waitsPerQueue)
		}
		list = append(list, slow{core.SlowDevice{Name: name, Cost: cost, Better: better}, percent, changes})
	}
	for n, c := range d.Devices.Controllers {
		if c.Type != "virtio-serial" || c.VirtIOSerial != nil && c.VirtIOSerial.Ports != nil && *c.VirtIOSerial.Ports < mostPorts {
			continue
		}
		if needs := portsOf(d, c); needs < mostPorts {
			add("serial controller", ofSerial, 2*(mostPorts+1), fmt.Sprintf("QEMU reinitializes %d ports, of which the guest needs %d", mostPorts, needs),
				fmt.Sprintf("ports='%d' in <controller type='virtio-serial'>", needs), fewerPorts(n, needs))
		}
	}
	for n, card := range d.Devices.Videos {
		if card.Model.Type != "virtio" {
			continue
		}
		better := "<model type='vga'/> in <video>"
		if n > 0 { // libvirt has vga as the first card only
			better = "remove the second <video>"
		}
		add("graphics card", ofVideo, 0, "its framebuffer is part of every checkpoint", better, plainVideo(d)...)
	}
	if b := d.Devices.MemBalloon; b != nil && isVirtio(b.Model) {
		add("memory balloon", ofBalloon, 3, allQueues, "<memballoon model='none'/>, unless you resize the guest's memory while it runs", withoutBalloon(d)...)
	}
	for n, r := range d.Devices.RNGs {
		if isVirtio(r.Model) {
			add("random numbers", ofRNG, 1, allQueues, "remove <rng>, if /proc/cpuinfo in the guest lists rdrand", withoutRNG(n, r)...)
		}
	}
	changes, legacy := fewerQueues(d)
	if legacy {
		add("virtio 1.0", ofModern, 0, "QEMU saves the state of 1024 queues for each network card, disk and serial controller", "virtio 0.9, as hamgr tune sets it", changes...)
	} else if len(changes) > 0 {
		var better []string
		for _, c := range changes {
			better = append(better, strings.TrimPrefix(c.what, "queues: "))
		}
		add("queues", 0, 0, "with KVM, the kernel waits 4 times in each pause for each queue that has an ioeventfd", "as hamgr tune sets it: "+strings.Join(better, ", "), changes...)
	}
	return list
}

// isVirtio: there are virtio-transitional and virtio-non-transitional, too.
func isVirtio(model string) bool { return strings.HasPrefix(model, "virtio") }

// portsOf is how many ports a virtio-serial controller has to have: QEMU counts them from 0, which is for a console, and the guest's agent
// needs one more.
func portsOf(d *libvirtxml.Domain, c libvirtxml.DomainController) uint {
	highest := uint(1)
	use := func(a *libvirtxml.DomainAddress) {
		if a == nil || a.VirtioSerial == nil || a.VirtioSerial.Port == nil {
			return
		}
		if at := a.VirtioSerial.Controller; at == nil && (c.Index == nil || *c.Index == 0) || at != nil && c.Index != nil && *at == *c.Index {
			highest = max(highest, *a.VirtioSerial.Port)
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
