package domain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// fakeSys is a host's /sys with these files.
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

// TestMemoryToStart: a guest needs its memory in pages of its kind, on the NUMA nodes that it is bound to.
func TestMemoryToStart(t *testing.T) {
	sys := fakeSys(t, map[string]string{
		"kernel/mm/hugepages/hugepages-2048kB/free_hugepages":                    "600",
		"kernel/mm/hugepages/hugepages-2048kB/resv_hugepages":                    "88",
		"devices/system/node/node0/hugepages/hugepages-2048kB/free_hugepages":    "500",
		"devices/system/node/node1/hugepages/hugepages-2048kB/free_hugepages":    "100",
		"kernel/mm/hugepages/hugepages-1048576kB/free_hugepages":                 "1",
		"devices/system/node/node1/hugepages/hugepages-1048576kB/free_hugepages": "1",
	})
	const (
		huge  = "<memoryBacking><hugepages/></memoryBacking>"
		cells = "<cpu><numa><cell id='0' cpus='0' memory='512' unit='MiB'/><cell id='1' cpus='1' memory='512' unit='MiB'/></numa></cpu>"
	)
	for _, c := range []struct{ what, xml, want string }{
		{"ordinary memory", "", ""},
		{"too much of it", "<memory unit='MiB'>2049</memory>", "booting it needs 2049 MiB of memory, but only 2048 MiB are free"},
		{"huge pages", huge + "<memory unit='GiB'>1</memory>", ""},
		{"one too many", huge + "<memory unit='KiB'>1048577</memory>", "booting it needs 513 huge pages of 2048 KiB, but only 512 are free"},
		{"large ones", "<memory unit='GiB'>2</memory><memoryBacking><hugepages><page size='1' unit='GiB'/></hugepages></memoryBacking>", "booting it needs 2 huge pages of 1048576 KiB, but only 1 are free"},
		{"cells on any node", huge + cells, ""},
		{"a cell on a node that has too few", huge + cells + "<numatune><memnode cellid='0' mode='strict' nodeset='0'/><memnode cellid='1' mode='strict' nodeset='1'/></numatune>",
			"booting it needs 256 huge pages of 2048 KiB on NUMA node 1, but only 100 are free"},
		{"a cell that only prefers it", huge + cells + "<numatune><memnode cellid='1' mode='preferred' nodeset='1'/></numatune>", ""},
		{"cells with pages of their own", cells + "<memoryBacking><hugepages><page size='2' unit='MiB' nodeset='0'/><page size='1' unit='GiB' nodeset='1'/></hugepages></memoryBacking>", ""},
		{"all on one node", huge + "<memory unit='MiB'>256</memory><numatune><memory mode='strict' nodeset='0-1,^0'/></numatune>", "booting it needs 128 huge pages of 2048 KiB on NUMA node 0-1,^0, but only 100 are free"},
	} {
		d, err := guestxml.Parse("<domain type='kvm'><name>g1</name>" + c.xml + "</domain>")
		if err != nil {
			t.Fatal(c.what, err)
		}
		needs := map[memory]uint64{}
		addMemory(d, 2<<20, needs)
		if got := strings.Join(memoryMisfits(sys, needs, 2<<30), "; "); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

// TestDevicesToStart: the device at the same place has to be the same, and nobody's.
func TestDevicesToStart(t *testing.T) {
	const gpu = "0000:41:00.0"
	sys := fakeSys(t, map[string]string{"bus/pci/devices/" + gpu + "/vendor": "0x10de", "bus/pci/devices/" + gpu + "/device": "0x20f1"})
	d, err := guestxml.Parse("<domain type='kvm'><name>g1</name><devices><hostdev mode='subsystem' type='pci'><source><address domain='0' bus='0x41' slot='0' function='0'/></source></hostdev></devices></domain>")
	must(t, err)
	needs := func(model string) Needs { return Needs{Around: map[string]string{pciKey(gpu): model}} }
	for _, c := range []struct {
		sys, model string
		used       map[string]string
		want       string
	}{
		{sys, "10de:20f1", nil, "[]"},
		{sys, "", nil, "[]"}, // a host of an older version does not say it
		{sys, "10de:1eb8", nil, "[its PCI device " + gpu + " is 10de:20f1, but the guest uses 10de:1eb8]"},
		{sys, "10de:20f1", map[string]string{gpu: "web1"}, "[its domain web1 is using PCI device " + gpu + ", which the guest needs]"},
		{t.TempDir(), "10de:20f1", nil, "[it has no PCI device " + gpu + ", which the guest uses]"},
	} {
		if got := fmt.Sprint(deviceMisfits(c.sys, d, needs(c.model), c.used)); got != c.want {
			t.Errorf("%s, %v: %s, want %s", c.model, c.used, got, c.want)
		}
	}
}

// TestStartsFromCopies: a backup needs the files that a guest reads, and not its disks where its host has them. A guest that runs nowhere needs these, too.
func TestStartsFromCopies(t *testing.T) {
	var i Info
	must(t, i.read("<domain type='kvm'><name>g1</name><devices>"+bootedDisk+"</devices></domain>"))
	for _, c := range []struct {
		needs Needs
		want  int
	}{{i.StartNeeds("h1"), 0}, {Needs{XML: i.XML}, 1}} {
		if list, err := (&Host{}).fileMisfits(t.Context(), i.Domain, c.needs); err != nil || len(list) != c.want {
			t.Errorf("%q, %v", list, err)
		}
	}
}

// TestUSBMisfits: a host can boot a guest only if it has the USB devices that the guest has to have.
func TestUSBMisfits(t *testing.T) {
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
		if got := strings.Join(usbMisfits(sys, d), "; "); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", source, got, want)
		}
	}
}

// TestSameFile compares a file with that of another host, of which a File is all that is known.
func TestSameFile(t *testing.T) {
	const large = sumPieces*sumPiece + 12345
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
		var others sums
		f, err := others.look(File{Path: path}, path, true)
		must(t, err)
		return f
	}
	var s sums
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
			t.Errorf("%s: %v, %v", c.name, same, err)
		}
	}
	if _, err := s.same(File{}, small+".none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file that is missing: %v", err)
	}
}

// TestReadOnce: a file is read again when it has changed, and not before.
func TestReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seed.iso")
	var s sums
	sum := func(text string) string {
		if text != "" {
			must(t, os.WriteFile(path, []byte(text), 0o644))
		}
		f, err := s.look(File{}, path, true)
		must(t, err)
		return f.Sum
	}
	first := sum("one")
	s.known.Range(func(key, _ any) bool {
		s.known.Store(key, func() (string, error) { return "remembered", nil })
		return true
	})
	if again := sum(""); again != "remembered" {
		t.Errorf("read again: %s, before %s", again, first)
	}
	if changed := sum("three"); changed == "remembered" || changed == first {
		t.Errorf("it has changed, and its sum is %s", changed)
	}
}

// TestWithoutFile: what helps a guest that runs when a file is gone depends on what it is for.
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
		if got := without(d, path); got != want {
			t.Errorf("%s: %s", path, got)
		}
	}
	here := filepath.Join(t.TempDir(), "data.raw")
	must(t, os.WriteFile(here, nil, 0o600))
	d.OS.Kernel, d.Devices.Disks[1].Source.File.File = "", here
	gone := (&Host{}).Gone(t.Context(), Info{Domain: d})
	if len(gone) != 1 || gone[0] != "/srv/seed.iso, which the guest uses, no longer exists; eject it: virsh change-media 'g 1' hda --eject" {
		t.Errorf("gone: %q", gone)
	}
}

// TestBlocksOfOtherSizes: a standby whose firmware has another size could not be restored.
func TestBlocksOfOtherSizes(t *testing.T) {
	here := parseBlocks(`              Block Name    PSize              Offset               Used              Total                HVA  RO
                  pc.ram    4 KiB  0x0000000000000000 0x0000000008000000 0x0000000008000000 0x00007f2b3be00000  rw
    /rom@etc/acpi/tables    4 KiB  0x0000000008080000 0x0000000000020000 0x0000000000200000 0x00007f2b4be00000  ro
                 pc.bios    4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000 0x00007f2b5be00000  ro
                            4 KiB  0x0000000008000000 0x0000000000040000 0x0000000000040000 0x00007f2b5be00000  ro
`)
	if len(here) != 3 {
		t.Fatalf("%+v", here)
	}
	for _, c := range []struct {
		name string
		size uint64
		fits bool
	}{
		{"pc.ram", 128 << 20, true}, {"pc.bios", 256 << 10, true}, {"pc.bios", 128 << 10, false}, {"pc.bios", 512 << 10, false},
		{"/rom@etc/acpi/tables", 64 << 10, true}, {"/rom@etc/acpi/tables", 4 << 20, false}, {"0000:00:03.0/virtio-net-pci.rom", 256 << 10, false},
	} {
		err := compareBlocks([]client.Block{{Name: c.name, Size: c.size}}, here)
		if fits := err == nil; fits != c.fits || !fits && !strings.Contains(err.Error(), c.name) {
			t.Errorf("%s of %d KiB: %v", c.name, c.size>>10, err)
		}
	}
}
