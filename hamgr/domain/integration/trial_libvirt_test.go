package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

var named = regexp.MustCompile(`<([a-zA-Z]+)/?>`)

// TestLibvirtAdvice checks that a guest can be protected once the elements that the findings name are removed. That
// needs a real libvirt, which adds some elements again.
func TestLibvirtAdvice(t *testing.T) {
	b := newBench(t)
	const name = "dom-advice"
	define := func(xml string) (text string, problems []string) {
		t.Helper()
		b.must(b.h.Define(b.ctx, xml))
		i, err := b.h.Inspect(b.ctx, name)
		b.must(err)
		vsock := slices.DeleteFunc(guestxml.CheckNew(i.XML, i.Domain, core.Buffer).Texts(), func(text string) bool {
			return !strings.Contains(text, "vsock")
		})
		return i.XML, append(guestxml.Check(i.Domain, core.Buffer).Texts(), vsock...)
	}
	b.Cleanup(func() { b.undefine(name) })
	for what, change := range map[string][2]string{
		"vsock": {"</devices>", `<vsock model="virtio"><cid auto="yes"/></vsock></devices>`},
	} {
		text := strings.Replace(firmwareGuest(t, name), "</name>",
			"</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>", 1)
		text = strings.Replace(text, change[0], change[1], 1)
		text, problems := define(text)
		if len(problems) == 0 {
			t.Errorf("%s: got no problem, want one for %s", what, text)
		}
		t.Logf("%s: %q", what, problems)
		for _, element := range named.FindAllStringSubmatch(strings.Join(problems, " "), -1) {
			text = regexp.MustCompile(`(?s)<`+element[1]+`(\s[^>]*)?(/>|>.*?</`+element[1]+`>)`).ReplaceAllString(text,
				"")
		}
		if text, problems = define(text); len(problems) > 0 {
			t.Errorf("%s: got the problems %q after following the advice, want none:\n%s", what, problems, text)
		}
	}
}

// TestLibvirtTry checks that trials find the problems that only libvirt and QEMU can detect. A trial must use no huge
// pages, and leave no domain behind.
func TestLibvirtTry(t *testing.T) {
	b := newBench(t)
	guest := b.guest("dom-try")
	blocks := preflight.RAMBlocks(b.ctx, b.h, guest.Name)
	if len(blocks) < 2 {
		t.Errorf("got the RAM blocks %v, want at least two", blocks)
	}
	b.must(b.h.Destroy(b.ctx, guest.Name)) // From now on, this host plays the backup host.

	serial := func(to libvirtxml.DomainChardevSource) func(*libvirtxml.Domain) {
		return func(d *libvirtxml.Domain) { d.Devices.Serials = []libvirtxml.DomainSerial{{Source: &to}} }
	}
	file := func(path string) func(*libvirtxml.Domain) {
		return serial(libvirtxml.DomainChardevSource{File: &libvirtxml.DomainChardevSourceFile{Path: path}})
	}
	version := ""
	replica := func(spec standby.Spec) error {
		spec.QEMUVersion = version
		return standby.Try(b.ctx, b.h, spec, blocks)
	}
	boot := func(spec standby.Spec) error { return standby.TryBoot(b.ctx, b.h, spec) }

	for _, c := range []struct {
		name   string
		try    func(standby.Spec) error
		change func(d *libvirtxml.Domain)
		want   string // part of the error; empty if the trial succeeds
	}{
		{"as it is", replica, func(*libvirtxml.Domain) {}, ""},
		{"another host's address", replica, serial(libvirtxml.DomainChardevSource{
			TCP: &libvirtxml.DomainChardevSourceTCP{Mode: "bind", Host: "192.0.2.5", Service: "4555"},
		}), "the guest listens on an address that only its current host has"},
		{"boot program of another size", replica, func(d *libvirtxml.Domain) {
			d.Devices.Interfaces[0].ROM = &libvirtxml.DomainROM{Enabled: "no"}
		}, "virtio-net-pci.rom"},
		{"another QEMU under the same name", replica, func(*libvirtxml.Domain) {
			version = "99.0.2"
		}, "but the guest runs on 99.0.2"},
		{"as it is", boot, func(*libvirtxml.Domain) {}, ""},
		{"huge pages", boot, func(d *libvirtxml.Domain) {
			d.MemoryBacking = &libvirtxml.DomainMemoryBacking{MemoryHugePages: &libvirtxml.DomainMemoryHugepages{}}
		}, ""},
		{"a directory for its console", boot, file("/var/log/g1.log"), ""},
		{"no directory for its console", boot, file("/srv/consoles/g1.log"), "/srv/consoles/g1.log"},
		{"a USB device", boot, func(d *libvirtxml.Domain) {
			d.Devices.Hostdevs = []libvirtxml.DomainHostdev{{SubsysUSB: &libvirtxml.DomainHostdevSubsysUSB{Source: &libvirtxml.DomainHostdevSubsysUSBSource{
				Vendor:  &libvirtxml.DomainHostDevProductVendorID{ID: "0x0529"},
				Product: &libvirtxml.DomainHostDevProductVendorID{ID: "0x0001"},
			}}}}
		}, "no USB device 0529:0001"},
	} {
		version = guest.QEMUVersion
		text := b.changed(guest.XML, c.change)
		err := c.try(standby.Spec{XML: text})
		t.Logf("%s: %v", c.name, err)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
		if _, err := b.h.Inspect(b.ctx, virt.TrialName(guest.UUID)); err == nil {
			t.Errorf("%s: the trial still exists, want it to be removed", c.name)
		}
	}
}

// TestLibvirtMisfits checks that a host accepts its own guest, and reports what it lacks for modified ones.
func TestLibvirtMisfits(t *testing.T) {
	b := newBench(t)
	guest := b.guest("dom-fit")
	needs, err := preflight.NeedsOf(b.ctx, b.h, guest, false)
	b.must(err)
	firmware, seed := filepath.Join(b.dir, "firmware.fd"), filepath.Join(b.dir, "seed.iso")
	b.must(os.WriteFile(firmware, nil, 0o644))
	b.must(os.WriteFile(seed, []byte("the guest's"), 0o644))
	wrapper := filepath.Join(b.dir, "kvm-spice")
	b.must(os.WriteFile(wrapper, []byte("#!/bin/sh\nexec "+guest.Emulator+" \"$@\"\n"), 0o755))
	cdrom := func(source libvirtxml.DomainDiskSource) []libvirtxml.DomainDisk {
		return []libvirtxml.DomainDisk{{Device: "cdrom", Source: &source,
			Target: &libvirtxml.DomainDiskTarget{Dev: "hda"}}}
	}
	missing := []libvirtxml.DomainDisk{{
		Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/srv/none.qcow2"}}, Target: &libvirtxml.DomainDiskTarget{Dev: "vda"},
	}}
	to := func(network, group string) func(*libvirtxml.Domain, *preflight.Needs) {
		return func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Devices.Interfaces[0].Source = &libvirtxml.DomainInterfaceSource{Network: &libvirtxml.DomainInterfaceSourceNetwork{Network: network, PortGroup: group}}
		}
	}

	var lan8 *libvirt.Network
	b.must(b.h.WithConnectionUnbounded(func(c *libvirt.Connect) (err error) {
		lan8, err = c.NetworkDefineXML("<network><name>lan8</name><forward mode='bridge'/><bridge name='br0'/></network>")
		return err
	}))
	defer lan8.Free()
	defer lan8.Undefine()
	defer lan8.Destroy()

	for _, c := range []struct {
		name   string
		change func(d *libvirtxml.Domain, n *preflight.Needs)
		want   string // part of the only finding; empty if there is none
	}{
		{"as it is", func(*libvirtxml.Domain, *preflight.Needs) {}, ""},
		{"restarted", func(_ *libvirtxml.Domain, n *preflight.Needs) { n.QEMUVersion = "" }, ""},
		{"another QEMU", func(_ *libvirtxml.Domain, n *preflight.Needs) {
			n.QEMUVersion = "99.0.2"
		}, "but the guest runs on 99.0.2, and cannot move to an older"},
		{"by another name", func(d *libvirtxml.Domain, _ *preflight.Needs) { d.Devices.Emulator = wrapper }, ""},
		{"nowhere", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Devices.Emulator = "/opt/qemu"
		}, "the guest uses /opt/qemu, which does not work there"},
		{"no KVM", func(d *libvirtxml.Domain, _ *preflight.Needs) { d.Type = "kvm" }, "it lacks KVM"},
		{"machine type", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.OS.Type.Machine = "pc-i440fx-99.9"
		}, "machine type pc-i440fx-99.9"},
		{"bridge", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Devices.Interfaces[1].Source.Bridge.Bridge = "br7"
		}, "there is no bridge br7"},
		{"the same address", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.UUID, d.Name, d.Devices.Interfaces = "24c13edd-2668-4d66-8e6e-52e99057d2a3", "dom-two", d.Devices.Interfaces[:1]
		}, "its domain dom-fit is running with the guest's MAC address 52:54:00:78:00:11"},
		{"the same UUID", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Name = "dom-two"
		}, "its domain dom-fit has the guest's UUID"},
		{"network", to("lan7", ""), "libvirt has no network lan7"},
		{"a network that is not active", to("lan8", ""), "virsh net-start lan8"},
		{"one that is", func(d *libvirtxml.Domain, n *preflight.Needs) {
			b.must(lan8.Create())
			to("lan8", "")(d, n)
		}, ""},
		{"port group", to("lan8", "vlan7"), "has no port group vlan7"},
		{"firmware is here", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.OS.Loader = &libvirtxml.DomainLoader{Path: firmware}
		}, ""},
		{"firmware", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.OS.Loader = &libvirtxml.DomainLoader{Path: firmware}
			d.OS.NVRam = &libvirtxml.DomainNVRam{Template: "/usr/share/OVMF/none.fd", NVRam: "/var/lib/libvirt/qemu/nvram/dom-fit.fd"}
		}, "/usr/share/OVMF/none.fd is missing"},
		{"CD-ROM", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Devices.Disks = cdrom(libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/srv/none.iso"}})
		}, "/srv/none.iso is missing"},
		{"another CD-ROM", func(_ *libvirtxml.Domain, n *preflight.Needs) {
			n.Host, n.Files = "h1", []preflight.File{{Path: seed, Size: 11, Inode: 1, Modified: 1, Sum: "another"}}
		}, "its " + seed + " differs from the file that the guest uses; copy it from h1 (scp -p h1:" + seed},
		{"volume", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Devices.Disks = cdrom(libvirtxml.DomainDiskSource{Volume: &libvirtxml.DomainDiskSourceVolume{Pool: "isos",
				Volume: "seed.iso"}})
		}, "libvirt has no storage pool isos"},
		{"filter", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			for i := range d.Devices.Interfaces {
				d.Devices.Interfaces[i].FilterRef = &libvirtxml.DomainInterfaceFilterRef{Filter: "only-web"}
			}
		}, "libvirt has no network filter only-web"},
		{"TPM", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			d.Devices.TPMs = []libvirtxml.DomainTPM{{Backend: &libvirtxml.DomainTPMBackend{Emulator: &libvirtxml.DomainTPMBackendEmulator{Version: "2.0"}}}}
		}, "swtpm is missing"},
		{"encrypted TPM", func(d *libvirtxml.Domain, _ *preflight.Needs) {
			b.must(os.WriteFile(filepath.Join(b.dir, "swtpm_setup"), nil, 0o755))
			b.must(os.WriteFile(filepath.Join(b.dir, "swtpm"), nil, 0o755))
			t.Setenv("PATH", b.dir+":"+os.Getenv("PATH"))
			secret := &libvirtxml.DomainTPMBackendEncryption{Secret: "6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e"}
			d.Devices.TPMs = []libvirtxml.DomainTPM{{Backend: &libvirtxml.DomainTPMBackend{Emulator: &libvirtxml.DomainTPMBackendEmulator{Version: "2.0", Encryption: secret}}}}
		}, "lacks the secret 6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e"},
		{"writable disk", func(d *libvirtxml.Domain, _ *preflight.Needs) { d.Devices.Disks = missing }, ""},
		{"writable disk, restarted", func(d *libvirtxml.Domain, n *preflight.Needs) {
			d.Devices.Disks, n.QEMUVersion = missing, ""
		}, "/srv/none.qcow2 is missing"},
	} {
		n := needs
		n.XML = b.changed(guest.XML, func(d *libvirtxml.Domain) { c.change(d, &n) })
		list, err := preflight.CheckHost(b.ctx, b.h, n)
		b.must(err)
		t.Logf("%s: %q", c.name, list)
		fits := len(list) == 0
		if fits != (c.want == "") || !fits && (len(list) != 1 || !strings.Contains(list[0].String(), c.want)) {
			t.Errorf("%s: %q, want %q", c.name, list, c.want)
		}
	}
}

// TestLibvirtCPU compares a guest's CPU with QEMU's emulated CPU and with the physical one, because the lab has no
// KVM.
func TestLibvirtCPU(t *testing.T) {
	b := newBench(t)
	cpu, err := preflight.HostCPU(b.ctx, b.h)
	b.must(err)
	t.Log(cpu)
	kvm64 := func(attributes, policy string, features ...string) string {
		text := "<cpu mode='custom' " + attributes + "><model>kvm64</model>"
		for _, name := range features {
			text += "<feature policy='" + policy + "' name='" + name + "'/>"
		}
		return text + "</cpu>"
	}

	for _, c := range []struct{ name, kind, guest, host, want string }{
		{"as QEMU has it", "qemu", "<cpu mode='custom' match='exact'><model>kvm64</model></cpu>", cpu, ""},
		{"more than that", "qemu", "<cpu mode='custom' match='exact'><model>kvm64</model><feature policy='require' name='intel-pt'/></cpu>", cpu, "intel-pt"},
		{"features that follow from the topology", "qemu", kvm64("", "require", "ht", "cmp_legacy"), cpu, ""},
		{"a forbidden feature", "qemu", kvm64("check='full'", "forbid", "aes"), cpu, ""},
		{"a strict match", "qemu", kvm64("check='full' match='strict'", ""), cpu, ""},
		{"a definition that libvirt does not check", "qemu", kvm64("check='none'", "require", "intel-pt"), cpu, ""},
		{"a definition that it checks", "qemu", kvm64("check='partial'", "require", "ia64"), cpu, "ia64"},
		{"the host's own", "kvm", "<cpu mode='host-passthrough'/>", cpu, ""},
		{"another host's", "kvm", "<cpu mode='host-passthrough'/>", "<cpu><arch>x86_64</arch><model>486</model></cpu>",
			"this host has a different one"},
		{"none named", "kvm", "", cpu, ""},
	} {
		var d libvirtxml.Domain
		b.must(d.Unmarshal("<domain type='" + c.kind + "'><name>g1</name><os><type arch='x86_64' machine='pc'>hvm</type></os>" + c.guest + "</domain>"))
		b.must(b.h.WithConnectionUnbounded(func(conn *libvirt.Connect) error {
			list, err := preflight.CheckCPU(conn, &d, c.host)
			t.Logf("%s: %q, %v", c.name, list, err)
			fits := len(list) == 0
			if err != nil || fits != (c.want == "") || !fits && !strings.Contains(list[0].String(), c.want) {
				t.Errorf("%s: %q, %v; want %q", c.name, list, err, c.want)
			}
			return nil
		}))
	}
}
