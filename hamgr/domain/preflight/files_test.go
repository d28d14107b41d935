package preflight

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestMissingFirmwareConfigFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "first,boot.ign")
	for name, xml := range map[string]string{
		"sysinfo": `<sysinfo type='fwcfg'><entry name='opt/a' file='` + path + `'/><entry name='opt/b'>b</entry></sysinfo>`,
		"command line": `<qemu:commandline><qemu:arg value='-drive'/><qemu:arg value='file=/other'/>` +
			`<qemu:arg value='-fw_cfg'/><qemu:arg value='name=opt/a,file=` + strings.ReplaceAll(path, ",", ",,") + `'/>` +
			`</qemu:commandline>`,
	} {
		d, h := domainFromXML(t, xml), &virt.Host{}
		if got := MissingFiles(t.Context(), virt.Info{Domain: d}); len(got) != 1 || !strings.HasPrefix(got[0], path) {
			t.Errorf("%s: got warnings %q, want one about %s", name, got, path)
		}
		// The guest's own host has no checksum either, so copying from there cannot help.
		got, err := checkFiles(t.Context(), h, d, Needs{Host: "h1", Files: []File{{Path: path}}})
		if err != nil || len(got) != 1 || !strings.Contains(got[0].String(), "on h1 too; restore the file") {
			t.Errorf("%s: got %q and error %v, want advice to restore the file", name, got, err)
		}
	}
}

// TestStartsFromCopies checks that a backup host needs the files that a guest only reads, but not its writable disks.
// A guest that runs nowhere needs those too.
func TestStartsFromCopies(t *testing.T) {
	i := virt.Info{Domain: domainFromXML(t, "<devices>"+bootedDisk+"</devices>")}
	for _, c := range []struct {
		needs Needs
		want  int
	}{{i.StartNeeds("h1"), 0}, {Needs{XML: i.XML}, 1}} {
		if list, err := checkFiles(t.Context(), &virt.Host{}, i.Domain, c.needs); err != nil || len(list) != c.want {
			t.Errorf("got the findings %q (%v), want %d", list, err, c.want)
		}
	}
}

// TestAdviceForADeletedFile checks that the advice about a deleted file depends on how the running guest uses it.
func TestAdviceForADeletedFile(t *testing.T) {
	d, err := guestxml.Parse(`<domain><name>g 1</name><os><kernel>/srv/vmlinuz</kernel></os><devices>
		<disk type="file" device="cdrom"><source file="/srv/seed.iso"/><target dev="hda"/></disk>
		<disk type="file" device="disk"><source file="/srv/data.raw"/><target dev="vdb"/><readonly/></disk></devices></domain>`)
	must(t, err)
	for path, want := range map[string]string{
		"/srv/seed.iso": "eject it: virsh change-media 'g 1' hda --eject",
		"/srv/data.raw": "detach that disk: virsh detach-disk 'g 1' vdb",
		"/srv/vmlinuz":  "restore the file, or remove it from the guest's definition (virsh edit) and restart the guest",
	} {
		if got := detachAdvice(d, path); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	here := filepath.Join(t.TempDir(), "data.raw")
	must(t, os.WriteFile(here, nil, 0o600))
	d.OS.Kernel, d.Devices.Disks[1].Source.File.File = "", here
	gone := MissingFiles(t.Context(), virt.Info{Domain: d})
	if len(gone) != 1 || gone[0] != "/srv/seed.iso, which the guest uses, no longer exists; eject it: virsh change-media 'g 1' hda --eject" {
		t.Errorf("got the warnings %q, want one with the advice to eject /srv/seed.iso", gone)
	}
}
