package guestxml

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestHostAccess(t *testing.T) {
	ordinary := withDevices(`<description>/etc/motd</description><resource><partition>/machine</partition></resource>
		<os><loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader>
		<nvram template='/usr/share/OVMF/OVMF_VARS.fd'>/own</nvram></os><seclabel type='dynamic' model='dac'/>
		<q:commandline><q:arg value='-global'/><q:arg value='virtio-blk-pci.num-queues=1'/></q:commandline>`,
		fileDisk("vda", "/own", "")+`<emulator>/usr/libexec/qemu-kvm</emulator>
		<rng><backend model='random'>/dev/urandom</backend></rng><interface type='bridge'><source bridge='br0'/></interface>
		<console type='pty' tty='/dev/pts/3'><source path='/dev/pts/3'/>
		<log file='/var/log/libvirt/qemu/web1-serial.log'/></console>
		<channel type='unix'><source path='/run/libvirt/qemu/channel/1-web1/org.qemu.guest_agent.0'/></channel>`)

	for _, c := range []struct{ xml, want string }{
		{ordinary, ""},
		{withDevices("", fileDisk("vdb", "/srv/db1.raw", "")), "disk vdb: /srv/db1.raw"},
		{withDevices("", fileDisk("vdb", "/srv/cd.iso", "<readonly/>")), "disk vdb: /srv/cd.iso (read-only)"},
		{withDevices("", "<disk><source pool='p' volume='db1'/></disk>"), `<source pool="p" volume="db1"/>`},
		{withDevices("", "<serial type='file'><source path='srv/x'/></serial>"), "serial: srv/x"},
		{withDevices("", "<emulator>/srv/qemu-kvm</emulator>"), "emulator: /srv/qemu-kvm"},
		{withDevices("", "<hostdev type='pci'/>"), `<hostdev type="pci"/>`},
		{withDevices("", "<future><place name='/srv/x'/></future>"), "place name: /srv/x"},
		{withDevices("<seclabel type='none'/>", ""), `<seclabel type="none"/>`},
		{withDevices("<os><kernel>/usr/share/../x</kernel></os>", ""), "kernel: /usr/share/../x (read-only)"},
		{withDevices("<os><loader type='pflash'>/usr/share/x.fd</loader></os>", ""), "loader: /usr/share/x.fd"},
		{withDevices("<q:commandline><q:arg value='-drive'/></q:commandline>", ""),
			`<q:commandline><q:arg value="-drive"/></q:commandline>`},
	} {
		xml, want := c.xml, c.want
		tree, err := ReadTree(xml)
		check.Must(t, err)
		var got []string
		for _, a := range tree.HostAccess("/own") {
			got = append(got, a.What)
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("%s: got %q, want %q", xml, got, want)
		}
	}
}

// FuzzHostAccess checks that nothing else in a definition can hide a device that reaches the host.
func FuzzHostAccess(f *testing.F) {
	f.Add(withDevices("<os><kernel>/usr/share/../x</kernel></os>", fileDisk("vda", "/own", "<readonly/>")))
	f.Add(withDevices("<q:commandline><q:arg value='-global'/></q:commandline>", "<serial><log file=''/></serial>"))
	f.Fuzz(func(t *testing.T, xml string) {
		tree, err := ReadTree(xml)
		if err != nil {
			return
		}
		before := len(tree.HostAccess("/own"))
		tree.CreateElement("devices").CreateElement("hostdev")
		if after := len(tree.HostAccess("/own")); after != before+1 {
			t.Fatalf("got %d accesses with another host device, want %d", after, before+1)
		}
	})
}
