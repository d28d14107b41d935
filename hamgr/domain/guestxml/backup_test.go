package guestxml

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func withDevices(top, devices string) string {
	return "<domain xmlns:q='" + qemuSpace + "'><name>web1</name>" + top + "<devices>" + devices + "</devices></domain>"
}

func fileDisk(target, path, extra string) string {
	return fmt.Sprintf("<disk type='file'><source file='%s'/><target dev='%s'/>%s</disk>", path, target, extra)
}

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

func TestForBackup(t *testing.T) {
	vda, vdb := fileDisk("vda", "/a", ""), fileDisk("vdb", "/b", "")
	replicated, larger := withDevices("", vda), withDevices("<memory>2</memory>", vda)
	overlay := withDevices("", fileDisk("vda", "/overlay", "<backingStore><source file='/a'/></backingStore>"))
	for _, c := range []struct {
		name, replicated, persistent string
		off, wantPersistent          bool
		missing                      string
	}{
		{"unchanged", replicated, replicated, false, false, ""},
		{"edited while running", replicated, larger, false, false, ""},
		{"edited while off", replicated, larger, true, true, ""},
		{"shared storage", overlay, replicated, false, false, ""},
		{"disk added while off", replicated, withDevices("", vda+vdb), true, false, "disk vdb (/b), which"},
		{"disk added for the next start", replicated, withDevices("", vda+vdb), false, false, "disk vdb (/b), which"},
		{"disk exchanged", replicated, withDevices("", fileDisk("vda", "/new", "")), true, false, "disk vda (/new), which"},
		{"read-only disk", withDevices("", vda+fileDisk("vdc", "/c", "<readonly/>")), "", false, false, "disk vdc (/c)"},
		{"variable store", withDevices("<os><varstore path='/v'/></os>", vda), "", false, false, "the UEFI variables"},
		{"TPM elsewhere", withDevices("", vda+"<tpm/>"), "", false, false, "the TPM state"},
	} {
		xml, missing, err := ForBackup(c.replicated, c.persistent, c.off, Contents{Disks: []string{"vda"}})
		check.Must(t, err)
		if (xml != c.replicated) != c.wantPersistent {
			t.Errorf("%s: got the definition %s, want the other one", c.name, xml)
		}
		if got := strings.Join(missing, "; "); !strings.HasPrefix(got, c.missing) || c.missing == "" && got != "" {
			t.Errorf("%s: got %q as missing, want %q", c.name, got, c.missing)
		}
	}
}
