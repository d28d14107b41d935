package image

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// minMemoryMiB is what kernel, initramfs and ledger need to come up at all.
const minMemoryMiB = 96

// NIC is a virtio network card.
type NIC struct {
	MAC    string // empty: libvirt makes one up
	Bridge string // empty: br0
	IP     string // IPv4 address with prefix length; empty: none
	IP6    string // IPv6, likewise
	Queues uint   // one by default
}

// Guest describes a test guest.
type Guest struct {
	Name       string
	Type       string // qemu (TCG; also when empty) or kvm
	MemoryMiB  uint
	CPUs       uint   // one by default
	Dir        string // of vmlinuz and initrd, as the host sees it
	KernelPath string // empty: Dir/vmlinuz
	InitrdPath string // empty: Dir/initrd
	ConsoleLog string // file for the serial line; empty: /var/log/lab/<name>-console.log
	Emulator   string // empty: /usr/bin/qemu-system-x86_64

	MAC, Bridge, IP, IP6 string // of the first NIC, as in NIC
	NICs                 []NIC  // more of them
	Disks                []Disk
	Queues               uint // of the first NIC, as in NIC
	Cell                 bool // its memory is in a NUMA cell
	HugePages            bool // its memory is in the host's huge pages
	Pvpanic              bool // a device that tells QEMU when its kernel panics
	Sleeps               bool // it can be suspended to its memory (S3)
	Unmigratable         bool // it has a USB sound card, which QEMU cannot migrate
	Echo                 bool // it only answers pings, at 10.78.0.N where its MAC ends in N, and boots at once: Dir has what BuildEcho has made
	Bare                 bool // it has no operating system, and idles in its BIOS

	// ModernVirtio gives the guest virtio 1.0, as libvirt does. By default it has virtio 0.9, whose checkpoints are
	// much cheaper. A test of hamgr tune needs this, because the default adds arguments for QEMU.
	ModernVirtio bool
}

// XML is DomainXML of the guest.
func (g Guest) XML() (string, error) { return DomainXML(g) }

// DomainXML is the guest as a libvirt domain: the pc machine, virtio NICs on
// bridges, its disks, the serial line into a file; no video, USB or balloon.
func DomainXML(g Guest) (string, error) {
	if err := g.check(); err != nil {
		return "", fmt.Errorf("guest %q: %w", g.Name, err)
	}
	d := libvirtxml.Domain{
		Type: orElse(g.Type, "qemu"), Name: g.Name,
		Memory: &libvirtxml.DomainMemory{Value: g.MemoryMiB, Unit: "MiB"},
		VCPU:   &libvirtxml.DomainVCPU{Value: max(g.CPUs, 1)},
		OS: &libvirtxml.DomainOS{
			Type:    &libvirtxml.DomainOSType{Arch: "x86_64", Machine: "pc", Type: "hvm"},
			Kernel:  orElse(g.KernelPath, filepath.Join(g.Dir, "vmlinuz")),
			Initrd:  orElse(g.InitrdPath, filepath.Join(g.Dir, "initrd")),
			Cmdline: CommandLine(g.nics()...),
		},
		Features: &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}},
		OnCrash:  "destroy",
		Devices: &libvirtxml.DomainDeviceList{
			Emulator:    orElse(g.Emulator, "/usr/bin/qemu-system-x86_64"),
			Controllers: []libvirtxml.DomainController{{Type: "usb", Model: "none"}},
			Serials: []libvirtxml.DomainSerial{{
				Source: &libvirtxml.DomainChardevSource{File: &libvirtxml.DomainChardevSourceFile{
					Path: orElse(g.ConsoleLog, "/var/log/lab/"+g.Name+"-console.log")}},
			}},
			MemBalloon: &libvirtxml.DomainMemBalloon{Model: "none"},
		},
	}
	for _, n := range g.nics() {
		device := n.device()
		if g.Type == "kvm" {
			device.Driver.Name = "" // vhost, as libvirt chooses by itself
		}
		d.Devices.Interfaces = append(d.Devices.Interfaces, device)
	}
	disks, names := g.complete()
	var written []string
	for i, disk := range disks {
		d.Devices.Disks = append(d.Devices.Disks, disk.device(names[i]))
		if !disk.Idle {
			written = append(written, names[i])
		}
	}
	if len(written) > 0 {
		d.OS.Cmdline += " ledger.disks=" + strings.Join(written, ",")
		// libvirt's own choice is older than what the kernel has a driver for.
		d.Devices.Controllers = append(d.Devices.Controllers, libvirtxml.DomainController{Type: "scsi", Model: "virtio-scsi"})
	}
	if g.Echo {
		d.OS.Kernel, d.OS.Initrd, d.OS.Cmdline = filepath.Join(g.Dir, "echo"), "", ""
		for i := range d.Devices.Interfaces {
			d.Devices.Interfaces[i].Model.Type, d.Devices.Interfaces[i].Driver = "e1000", nil
		}
	}
	if g.Bare {
		d.OS.Kernel, d.OS.Initrd, d.OS.Cmdline = "", "", ""
	}
	if g.Cell {
		d.CPU = &libvirtxml.DomainCPU{Numa: &libvirtxml.DomainNuma{Cell: []libvirtxml.DomainCell{{ID: new(uint), CPUs: "0", Memory: g.MemoryMiB, Unit: "MiB"}}}}
	}
	if g.HugePages {
		d.MemoryBacking = &libvirtxml.DomainMemoryBacking{MemoryHugePages: &libvirtxml.DomainMemoryHugepages{}}
	}
	if g.Unmigratable {
		d.Devices.Controllers[0].Model = "piix3-uhci"
		d.Devices.Sounds = []libvirtxml.DomainSound{{Model: "usb"}}
	}
	if g.Pvpanic {
		d.Devices.Panics = []libvirtxml.DomainPanic{{Model: "isa"}}
	}
	sleeps := "no" // as virt-install has it
	if g.Sleeps {
		sleeps = "yes"
	}
	d.PM = &libvirtxml.DomainPM{SuspendToMem: &libvirtxml.DomainPMPolicy{Enabled: sleeps}}
	if !g.ModernVirtio {
		d.QEMUCommandline = legacyVirtio()
	}
	return d.Marshal()
}

// legacyVirtio returns the arguments that select virtio 0.9, also for cards and disks that are attached later.
func legacyVirtio() *libvirtxml.DomainQEMUCommandline {
	var c libvirtxml.DomainQEMUCommandline
	for _, device := range []string{"virtio-net-pci", "virtio-blk-pci", "virtio-scsi-pci"} {
		for _, arg := range []string{"-global", device + ".disable-legacy=off", "-global", device + ".disable-modern=on"} {
			c.Args = append(c.Args, libvirtxml.DomainQEMUCommandlineArg{Value: arg})
		}
	}
	return &c
}

// nics is all of them, the first one first.
func (g Guest) nics() []NIC {
	return append([]NIC{{MAC: g.MAC, Bridge: g.Bridge, IP: g.IP, IP6: g.IP6, Queues: g.Queues}}, g.NICs...)
}

func (n NIC) device() libvirtxml.DomainInterface {
	d := libvirtxml.DomainInterface{
		Source: &libvirtxml.DomainInterfaceSource{Bridge: &libvirtxml.DomainInterfaceSourceBridge{Bridge: orElse(n.Bridge, "br0")}},
		Model:  &libvirtxml.DomainInterfaceModel{Type: "virtio"},
		Driver: &libvirtxml.DomainInterfaceDriver{Name: "qemu", Queues: n.Queues}, // not vhost: its device state is the kernel's
	}
	if n.MAC != "" {
		d.MAC = &libvirtxml.DomainInterfaceMAC{Address: n.MAC}
	}
	return d
}

func (g Guest) check() error {
	if g.Name == "" || strings.ContainsAny(g.Name, "/ \n") {
		return errors.New("want a name without slashes and spaces")
	}
	if g.Type != "" && g.Type != "qemu" && g.Type != "kvm" {
		return fmt.Errorf("type %q: want qemu or kvm", g.Type)
	}
	if g.MemoryMiB < minMemoryMiB && !g.Echo && !g.Bare {
		return fmt.Errorf("%d MiB of memory: want at least %d", g.MemoryMiB, minMemoryMiB)
	}
	if g.Dir == "" && (g.KernelPath == "" || g.InitrdPath == "") {
		return errors.New("want Dir, or KernelPath and InitrdPath")
	}
	for i, n := range g.nics() {
		if err := n.check(); err != nil {
			return fmt.Errorf("NIC %d: %w", i, err)
		}
	}
	disks, _ := g.complete()
	for i, d := range disks {
		if err := d.check(); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
	}
	return nil
}

func (n NIC) check() error {
	if n.MAC != "" {
		if _, err := net.ParseMAC(n.MAC); err != nil {
			return err
		}
	}
	for _, a := range []struct {
		text string
		six  bool
	}{{n.IP, false}, {n.IP6, true}} {
		if a.text == "" {
			continue
		}
		if p, err := netip.ParsePrefix(a.text); err != nil {
			return err
		} else if p.Addr().Is6() != a.six {
			return fmt.Errorf("address %s is of the other IP version", a.text)
		}
	}
	return nil
}

func orElse(s, fallback string) string {
	if s == "" {
		return fallback
	}
	return s
}
