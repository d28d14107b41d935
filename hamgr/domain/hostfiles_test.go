package domain

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"
)

func domainFromXML(t *testing.T, inner string) *libvirtxml.Domain {
	t.Helper()
	var d libvirtxml.Domain
	text := `<domain xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'><name>g1</name>` + inner + `</domain>`
	if err := d.Unmarshal(text); err != nil {
		t.Fatal(err)
	}
	return &d
}

func TestSharedStorageUnderAnotherName(t *testing.T) {
	top := t.TempDir()
	in := func(name string) string { return filepath.Join(top, name) }
	err := errors.Join(
		os.Mkdir(in("share"), 0o700), os.Mkdir(in("share2"), 0o700), os.Mkdir(in("vg"), 0o700),
		os.WriteFile(in("share/a"), nil, 0o600), os.WriteFile(in("share2/a"), nil, 0o600),
		os.Symlink(in("share"), in("vms")), os.Symlink(in("share/a"), in("image")), os.Symlink("/dev/null", in("vg/lv")),
	)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, entry, path string
		shared            bool
	}{
		{"the guest uses a link to the directory", in("share"), in("vms/a"), true},
		{"the guest uses a link to the image", in("share"), in("image"), true},
		{"the configuration uses a link", in("vms"), in("share/a"), true},
		{"a device under another name", in("vg/lv"), "/dev/null", true},
		{"a directory of links to devices", in("vg"), "/dev/null", true},
		{"another device", in("vg"), "/dev/zero", false},
		{"a directory with a similar name", in("share"), in("share2/a"), false},
		{"an entry that does not exist", in("missing"), in("share/a"), false},
	} {
		want := ""
		if c.shared {
			want = c.entry
		}
		h := &Host{Images: Images{Shared: []string{c.entry}}}
		if got, err := h.sharedOn(t.Context(), c.path); got != want || err != nil {
			t.Errorf("%s: got %q and error %v, want %q", c.name, got, err, want)
		}
	}
}

func TestMissingFirmwareConfigFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "first,boot.ign")
	for name, xml := range map[string]string{
		"sysinfo": `<sysinfo type='fwcfg'><entry name='opt/a' file='` + path + `'/><entry name='opt/b'>b</entry></sysinfo>`,
		"command line": `<qemu:commandline><qemu:arg value='-drive'/><qemu:arg value='file=/other'/>` +
			`<qemu:arg value='-fw_cfg'/><qemu:arg value='name=opt/a,file=` + strings.ReplaceAll(path, ",", ",,") + `'/>` +
			`</qemu:commandline>`,
	} {
		d, h := domainFromXML(t, xml), &Host{}
		if got := h.Gone(t.Context(), Info{Domain: d}); len(got) != 1 || !strings.HasPrefix(got[0], path) {
			t.Errorf("%s: got warnings %q, want one about %s", name, got, path)
		}
		// The guest's own host has no checksum either, so copying from there cannot help.
		got, err := h.fileMisfits(t.Context(), d, Needs{Host: "h1", Files: []File{{Path: path}}})
		if err != nil || len(got) != 1 || !strings.Contains(got[0], "on h1 too; restore the file") {
			t.Errorf("%s: got %q and error %v, want advice to restore the file", name, got, err)
		}
	}
}

func TestDetachedNodes(t *testing.T) {
	const (
		vda = `<disk type='file'><source file='/a' index='1'/><backingStore/></disk>`
		vdb = `<disk type='file'><source file='/b' index='2'/>` +
			`<backingStore type='file' index='3'><source file='/base'/><backingStore/></backingStore></disk>`
		vdc = `<disk type='file'><source file='/c' index='5'/></disk>`
	)
	before := domainFromXML(t, "<devices>"+vda+vdb+"</devices>")
	for _, c := range []struct {
		name, now, top string
		want           []string
	}{
		{"nothing changed", vda + vdb, "libvirt-2-format", nil},
		{"a disk was attached", vda + vdb + vdc, "libvirt-2-format", nil},
		{"a disk with a backing file was replaced", vda + vdc, "libvirt-2-format", []string{"2", "3"}},
		{"a disk with an overlay was detached", vda, "libvirt-4-format", []string{"4", "2", "3"}},
	} {
		var want []string
		for _, n := range c.want {
			want = append(want, "libvirt-"+n+"-format", "libvirt-"+n+"-slice-sto", "libvirt-"+n+"-storage")
		}
		now := domainFromXML(t, "<devices>"+c.now+"</devices>")
		got := detachedNodes(before, now, []Disk{{Node: "libvirt-1-format"}, {Node: c.top}})
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}
