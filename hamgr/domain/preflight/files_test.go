package preflight

import (
	"errors"
	"fmt"
	"io/fs"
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

// fakeSys returns a sysfs tree with the given files.
func fakeSys(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, []byte(text+"\n"), 0o644))
	}
	return dir
}

// TestDevicesToStart checks that a PCI device must have the same address and model on this host, and must not be in
// use.
func TestDevicesToStart(t *testing.T) {
	const gpu = "0000:41:00.0"
	sys := fakeSys(t, map[string]string{"bus/pci/devices/" + gpu + "/vendor": "0x10de", "bus/pci/devices/" + gpu + "/device": "0x20f1"})
	d, err := guestxml.Parse("<domain type='kvm'><name>g1</name><devices><hostdev mode='subsystem' type='pci'><source><address domain='0' bus='0x41' slot='0' function='0'/></source></hostdev></devices></domain>")
	must(t, err)
	needs := func(model string) Needs { return Needs{Around: map[string]string{virt.PCIKey(gpu): model}} }
	for _, c := range []struct {
		sys, model string
		used       map[string]string
		want       string
	}{
		{sys, "10de:20f1", nil, "[]"},
		{sys, "", nil, "[]"}, // An older host does not send the model.
		{sys, "10de:1eb8", nil, "[its PCI device " + gpu + " is 10de:20f1, but the guest uses 10de:1eb8]"},
		{sys, "10de:20f1", map[string]string{gpu: "web1"}, "[its domain web1 is using PCI device " + gpu + ", which the guest needs]"},
		{t.TempDir(), "10de:20f1", nil, "[it has no PCI device " + gpu + ", which the guest uses]"},
	} {
		if got := fmt.Sprint(checkPCIDevices(c.sys, d, needs(c.model), c.used).Texts()); got != c.want {
			t.Errorf("%s, %v: %s, want %s", c.model, c.used, got, c.want)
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

// TestUSBDevices checks that a host can boot a guest only if it has the guest's mandatory USB devices.
func TestUSBDevices(t *testing.T) {
	const dev = "bus/usb/devices/1-2/"
	sys := fakeSys(t, map[string]string{dev + "idVendor": "0951", dev + "idProduct": "16ae", dev + "busnum": "1", dev + "devnum": "4"})
	for source, want := range map[string]string{
		`<source><vendor id="0x0951"/><product id="0x16AE"/></source>`:                          "",
		`<source><vendor id="0x0529"/><product id="0x0001"/></source>`:                          "it has no USB device 0529:0001",
		`<source startupPolicy="optional"><vendor id="0x0529"/><product id="0x0001"/></source>`: "",
		`<source><address bus="1" device="4"/></source>`:                                        "",
		`<source><address bus="1" device="5"/></source>`:                                        "it has no USB device 5 on bus 1",
	} {
		d, err := guestxml.Parse("<domain><name>g1</name><devices><hostdev mode='subsystem' type='usb'>" + source + "</hostdev></devices></domain>")
		must(t, err)
		if got := checkUSBDevices(sys, d).String(); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", source, got, want)
		}
	}
}

// TestSameFile compares a local file with another host's description of it.
func TestSameFile(t *testing.T) {
	const large = checksumPieces*checksumPieceSize + 12345
	write := func(name, text string, at int64) string {
		path := filepath.Join(t.TempDir(), name)
		f, err := os.Create(path)
		if err == nil {
			_, err = f.WriteAt([]byte(text), at)
		}
		must(t, errors.Join(err, f.Close()))
		return path
	}
	there := func(path string) File {
		var others checksumCache
		f, err := others.describe(File{Path: path}, path, true)
		must(t, err)
		return f
	}
	var s checksumCache
	small := write("seed.iso", "user-data", 0)
	for _, c := range []struct {
		name  string
		there File
		here  string
		same  bool
	}{
		{"the same file, on shared storage", File{Size: 9, Inode: there(small).Inode, Modified: there(small).Modified, Sum: "not read"}, small, true},
		{"a copy", there(write("seed.iso", "user-data", 0)), small, true},
		{"another size", there(write("seed.iso", "user-data2", 0)), small, false},
		{"another text", there(write("seed.iso", "user-date", 0)), small, false},
		{"a large one", there(write("dvd.iso", "end", large)), write("dvd.iso", "end", large), true},
		{"a large one with another end", there(write("dvd.iso", "end", large)), write("dvd.iso", "and", large), false},
		{"of an older host, which says nothing", File{Path: small}, small, true},
		{"not read in time there", File{Size: 9, Inode: 1, Modified: 1}, small, true},
	} {
		if same, err := s.same(c.there, c.here); same != c.same || err != nil {
			t.Errorf("%s: got same = %v (%v), want %v", c.name, same, err, c.same)
		}
	}
	if _, err := s.same(File{}, small+".none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing file, want fs.ErrNotExist", err)
	}
}

// TestReadOnce checks that a file is read again only after it has changed.
func TestReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seed.iso")
	var s checksumCache
	sum := func(text string) string {
		if text != "" {
			must(t, os.WriteFile(path, []byte(text), 0o644))
		}
		f, err := s.describe(File{}, path, true)
		must(t, err)
		return f.Sum
	}
	first := sum("one")
	for key := range s.byVersion {
		s.byVersion[key] = func() (string, error) { return "remembered", nil }
	}
	if again := sum(""); again != "remembered" {
		t.Errorf("got the checksum %s for an unchanged file, want the cached one", again)
	}
	if changed := sum("three"); changed == "remembered" || changed == first {
		t.Errorf("got the checksum %s for a changed file, want a new one", changed)
	}
}

// TestWithoutFile checks that the advice about a deleted file depends on how the running guest uses it.
func TestWithoutFile(t *testing.T) {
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
