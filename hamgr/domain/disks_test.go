package domain

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/storage/wire"
	"libvirt.org/go/libvirtxml"
)

func treeWith(t *testing.T, devices string) guestxml.Tree {
	t.Helper()
	d, err := guestxml.ReadTree("<domain type='kvm'><name>g1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><devices>" + devices + "</devices></domain>")
	must(t, err)
	return d
}

// TestUseReplicas: the standby has the replica's files, and the guest sees the disks that it had.
func TestUseReplicas(t *testing.T) {
	const xml = `<disk type='block' device='disk'>
			<driver name='qemu' type='qcow2' cache='writethrough' io='native' copy_on_read='on' discard='ignore' iothread='1' queues='4'><metadata_cache><max_size unit='bytes'>1000</max_size></metadata_cache></driver>
			<source dev='/dev/vg/g1' index='3' startupPolicy='optional'/>
			<backingStore type='file'><format type='raw'/><source file='/base.raw'/></backingStore>
			<target dev='vda' bus='virtio'/><serial>S1</serial><boot order='1'/></disk>
		<disk type='file' device='cdrom'><source file='/srv/debian.iso'/><target dev='sda' bus='sata'/><readonly/></disk>`
	tree := treeWith(t, xml)
	if err := useReplicas(t.Context(), tree, StandbySpec{Disks: map[string]Image{"sda": {Path: "/disks/sda.raw", Format: "raw"}}}); err == nil || !strings.Contains(err.Error(), "disk vda of g1 has no replica") {
		t.Errorf("without a replica: %v", err)
	}
	must(t, useReplicas(t.Context(), tree, StandbySpec{Disks: map[string]Image{"vda": {Path: "/disks/vda.raw", Format: "raw"}}}))
	d, err := tree.Domain()
	must(t, err)
	got, err := d.Devices.Disks[0].Marshal()
	must(t, err)
	const want = `<disk type="file" device="disk">
  <driver name="qemu" type="raw" cache="directsync" io="native" discard="unmap" iothread="1" queues="4"></driver>
  <source file="/disks/vda.raw"></source>
  <target dev="vda" bus="virtio"></target>
  <serial>S1</serial>
  <boot order="1"></boot>
</disk>`
	if got != want {
		t.Errorf("got %s", got)
	}
	if cd := d.Devices.Disks[1]; cd.Source.File.File != "/srv/debian.iso" {
		t.Errorf("the CD-ROM is %+v", cd.Source)
	}
}

// TestBackingStore: AppArmor needs to know what an overlay lies over.
func TestBackingStore(t *testing.T) {
	for image, want := range map[Image]string{
		{Path: "/srv/vms/g1", Format: "raw", Inode: 5}: `<backingStore type="file"><format type="raw"/><source file="/srv/vms/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/san/g1", Format: "raw"}:           `<backingStore type="block"><format type="raw"/><source dev="/srv/san/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/vms/g1", Format: "qcow2"}:         "",
		{Path: "rbd:pool/image", Format: "raw"}:        "",
		{}:                                             "",
	} {
		if got := guestxml.Text(backingStore(image)); got != want {
			t.Errorf("%+v: %s", image, got)
		}
	}
}

// TestAliasIn: QEMU names a drive by its device, or by the path of a part of it.
func TestAliasIn(t *testing.T) {
	for device, want := range map[string]string{
		"/machine/peripheral/virtio-disk0/virtio-backend":     "virtio-disk0",
		"/machine/peripheral/usb-disk1/usb-disk1.0/legacy[0]": "usb-disk1",
		"/machine/peripheral/ua-6b2d/virtio-backend":          "ua-6b2d",
		"scsi0-0-0-1": "scsi0-0-0-1",
	} {
		if got := aliasIn(device); got != want {
			t.Errorf("%s: %s, want %s", device, got, want)
		}
	}
}

// TestAllocated: a copy has what the images below hold, too, but is never larger than the disk.
func TestAllocated(t *testing.T) {
	inUse := func(path string) (uint64, error) {
		if path == "/dev/gone" {
			return 0, os.ErrNotExist
		}
		return 5, nil
	}
	for name, c := range map[string]struct {
		image image
		want  uint64
	}{
		"sparse":                  {image{File: "/a", Size: 100, Actual: 10, Backing: &image{File: "/b", Size: 100, Actual: 30}}, 40},
		"the same twice":          {image{File: "/a", Size: 100, Actual: 10, Backing: &image{File: "/b", Size: 200, Actual: 95}}, 100},
		"thin volume":             {image{File: "/dev/vg/g1", Size: 100}, 5},
		"image over a volume":     {image{File: "/a", Size: 100, Actual: 10, Backing: &image{File: "/dev/vg/g1", Size: 100}}, 15},
		"file with all its size":  {image{File: "/a", Size: 100, Actual: 101}, 5},
		"image on the network":    {image{File: "nbd://h/a", Size: 100, Actual: 100}, 100},
		"volume that is not read": {image{File: "/dev/gone", Size: 100}, 100},
	} {
		if got := c.image.allocated(inUse); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// TestInUse: of a volume of any size only a part is read, whatever pattern its contents have.
func TestInUse(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "thin")
	must(t, err)
	defer f.Close()
	const size, group = 8 << 30, 128 << 20
	must(t, f.Truncate(size))
	for at := int64(0); at < size; at += group { // as ext4 has its tables
		if _, err := f.WriteAt([]byte{1}, at); err != nil {
			t.Fatal(err)
		}
	}
	for _, filled := range []int64{0, size / 4} {
		for at := int64(0); at < filled; at += 64 << 10 {
			if _, err := f.WriteAt([]byte{1}, at+4096); err != nil {
				t.Fatal(err)
			}
		}
		got, err := sample(f, size, time.Now().Add(time.Hour))
		if err != nil || got > uint64(filled)+size/50 || got+size/50 < uint64(filled) {
			t.Errorf("%d MiB are in use, and %d were found: %v", filled>>20, got>>20, err)
		}
	}
	if got, err := inUse(t.Context(), "/dev/null"); err != nil || got != 0 {
		t.Errorf("an empty device: %d, %v", got, err)
	}
}

// TestReadInVain: people are told why the copy of a nearly empty volume takes long. QEMU skips what is empty in a file.
func TestReadInVain(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		disk Disk
		want int
	}{
		{Disk{Target: "vda", Size: 500 * gib, Allocated: gib, Image: Image{Path: "/dev/vg/thin"}}, 1},
		{Disk{Target: "vda", Size: 500 * gib, Allocated: 490 * gib, Image: Image{Path: "/dev/vg/full"}}, 0},
		{Disk{Target: "vda", Size: 500 * gib, Allocated: gib, Image: Image{Path: "/srv/sparse.raw"}}, 0},
		{Disk{Target: "vda", Size: 500 * gib, Image: Image{Path: "/dev/vg/shared"}, Backing: &Image{}}, 0},
	} {
		if got := ReadInVain([]Disk{c.disk}); len(got) != c.want {
			t.Errorf("%s: %q", c.disk.Image.Path, got)
		}
	}
}

// TestDiskMisfits: a directory has to have room, and QEMU has to reach it.
func TestDiskMisfits(t *testing.T) {
	home, err := os.MkdirTemp("/var/tmp", "disks")
	must(t, err)
	defer os.RemoveAll(home)
	for _, c := range []struct {
		mode os.FileMode
		need uint64
		want string
	}{
		{0o711, 1 << 20, ""},
		{0o711, 1 << 60, "MiB free"},
		{0o700, 1 << 20, "chmod o+x " + home},
	} {
		must(t, os.Chmod(home, c.mode))
		list, err := DiskMisfits(t.Context(), home+"/of/hamgr", "", []Disk{{Allocated: c.need / 2}, {Allocated: c.need / 2}})
		must(t, err)
		if fits := len(list) == 0; fits != (c.want == "") || !fits && (len(list) != 1 || !strings.Contains(list[0], c.want)) {
			t.Errorf("%v, %d bytes: %q, want %q", c.mode, c.need, list, c.want)
		}
	}
	if left, err := os.ReadDir(home + "/of/hamgr"); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if list, err := DiskMisfits(t.Context(), "/proc/none", "", nil); err != nil || len(list) > 0 {
		t.Errorf("a guest without disks: %q, %v", list, err)
	}
}

// TestOwner: libvirt names who runs QEMU in several ways.
func TestOwner(t *testing.T) {
	for label, want := range map[string][2]int{"+64055:+107": {64055, 107}, "root:root": {0, 0}, "0:+7": {0, 7}} {
		if uid, gid, err := idsOf(label); uid != want[0] || gid != want[1] || err != nil {
			t.Errorf("%s: %d:%d, %v", label, uid, gid, err)
		}
	}
	for _, label := range []string{"", "root", "nobody-has-this-name:0", "0:"} {
		if _, _, err := idsOf(label); err == nil {
			t.Errorf("%q names a user and a group", label)
		}
	}
}

// TestWithoutDenial has what libvirt 11.3 writes for a guest with an overlay.
func TestWithoutDenial(t *testing.T) {
	const before, denial, after = `  "/var/lib/hamgr/disks/g1/10/vda.qcow2" rwk,
  "/srv/vms/g1.raw" rk,
  # don't audit writes to readonly files
`, `  deny "/srv/vms/g1.raw" w,
`, `  deny "/srv/vms/g1.raw.old" w,
  "/srv/vms/g1.raw" rwk,
`
	if got, changed := withoutDenial(before+denial+after, "/srv/vms/g1.raw"); got != before+after || !changed {
		t.Errorf("changed %v:\n%s", changed, got)
	}
	if got, changed := withoutDenial(before+after, "/srv/vms/g1.raw"); got != before+after || changed {
		t.Errorf("without a denial, changed %v:\n%s", changed, got)
	}
}

const bootedDisk = `<disk type='file' device='disk'><source file='/x/vda.qcow2'/><target dev='vda'/></disk>`

func pciDevice(bus string) string {
	return `<hostdev mode='subsystem' type='pci'><source><address domain='0x0000' bus='` + bus + `' slot='0x00' function='0x0'/></source></hostdev>`
}

// TestBootXML: the guest is what its user has defined, but for its disks.
func TestBootXML(t *testing.T) {
	text := "<domain type='kvm' id='7'><name>g1</name><cpu><numa><cell id='0' cpus='0' memory='65536'/></numa></cpu><devices>" + bootedDisk + "</devices></domain>"
	_, got, err := bootXML(t.Context(), StandbySpec{XML: text, Disks: map[string]Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}})
	must(t, err)
	for _, part := range []string{`file="/copies/vda.raw"`, `type="raw"`, `cache="none"`, "<numa>"} {
		if !strings.Contains(got, part) {
			t.Errorf("it lacks %s:\n%s", part, got)
		}
	}
	if strings.Contains(got, "/x/vda.qcow2") || strings.Contains(got, `id="7"`) {
		t.Errorf("it is the running guest's:\n%s", got)
	}
	if _, _, err := bootXML(t.Context(), StandbySpec{XML: text}); err == nil {
		t.Error("a guest without a copy of its disk is booted")
	}
}

// TestTrialOverFile: QEMU opens what an overlay lies over as a file if it is one, also in a trial.
func TestTrialOverFile(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "vda.raw")
	must(t, os.WriteFile(shared, make([]byte, 512), 0o600))
	d, _, err := bootTrial(t.Context(), StandbySpec{
		XML:   "<domain type='kvm'><name>g1</name><devices>" + bootedDisk + "</devices></domain>",
		Disks: map[string]Image{"vda": {Path: "/copies/vda.qcow2", Format: "qcow2"}}, Under: map[string]Image{"vda": {Path: shared, Format: "raw"}},
	}, "token")
	must(t, err)
	if s := d.Devices.Disks[0].BackingStore.Source; s.File == nil || s.File.File != shared {
		t.Errorf("%+v", s)
	}
}

// TestPutBeside: a guest that is booted gets its firmware's variables, in the format of its definition, and its TPM's state. What was here of
// former times does not win, nor stay beside them.
func TestPutBeside(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	write := func(path string, data []byte) {
		t.Helper()
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, data, 0o600))
	}
	has := func(path, want string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || !bytes.Contains(got, []byte(want)) {
			t.Errorf("%s has %.40q, %v", path, got, err)
		}
	}
	for _, c := range []struct{ format, variables string }{
		{"", `<nvram template='/x/template'>` + in("qemu/g1_VARS.fd") + `</nvram>`},
		{"QFI\xfb", `<nvram template='/x/template' format='qcow2'>` + in("g1.qcow2") + `</nvram>`},
		{"", `<nvram type='file'><source file='` + in("g1.fd") + `'/></nvram>`},
	} {
		d, err := guestxml.Parse("<domain type='kvm'><name>g1</name><uuid>6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e</uuid><os><type>hvm</type>" + c.variables +
			"</os><devices><tpm><backend type='emulator' version='2.0'/></tpm></devices></domain>")
		must(t, err)
		variables, state := guestxml.VariablesFile(d), guestxml.TPMFile(in("swtpm"), d)
		write(variables, []byte("former"))
		write(state, []byte("former"))
		write(filepath.Join(filepath.Dir(state), "tpm2-00.volatilestate"), []byte("former"))
		write(state+".before-upgrade", []byte("its user's"))

		write(in("nvram.raw"), []byte("boots from the disk"))
		writes, err := wire.FileWrites(0, 2, []byte("a secret"))
		must(t, err)
		write(in("tpm.raw"), writes[0].Data)
		must(t, putVariables(d, in("nvram.raw")))
		must(t, putTPM(state, in("tpm.raw")))
		has(variables, "boots from the disk")
		has(variables, c.format)
		has(state, "a secret")
		has(state+".before-upgrade", "its user's")
		if left, err := os.ReadDir(filepath.Dir(state)); err != nil || len(left) != 2 {
			t.Errorf("beside the TPM's state there is %v, %v", left, err)
		}
		if !strings.HasSuffix(state, "/6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e/tpm2/tpm2-00.permall") {
			t.Errorf("the TPM's state is in %s", state)
		}
		write(in("tpm.raw"), writes[0].Data[:20])
		if err := putTPM(state, in("tpm.raw")); err == nil {
			t.Error("half a state was taken for one")
		}
		has(state, "a secret")
	}
}

// TestKeepVariables: those of an older copy of a guest are kept once. Those that the guest, or hamgr for it, has left here are not.
func TestKeepVariables(t *testing.T) {
	const uuid = "6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e"
	for _, c := range []struct {
		note definitionNote
		kept bool
	}{
		{definitionNote{}, true},
		{definitionNote{Says: "all that the guest is"}, false},
		{definitionNote{NVRAM: "it"}, false},
	} {
		dir := t.TempDir()
		h, file := &Host{Images: Images{Own: filepath.Join(dir, "own")}, Log: slog.Default()}, filepath.Join(dir, "g1_VARS.fd")
		d := &libvirtxml.Domain{UUID: uuid, OS: &libvirtxml.DomainOS{NVRam: &libvirtxml.DomainNVRam{NVRam: file}}}
		if c.note.NVRAM != "" {
			c.note.NVRAM = file
		}
		must(t, h.writeNote(uuid, c.note))
		if err := h.keepVariables(d); err != nil {
			t.Errorf("there are none: %v", err)
		}
		must(t, os.WriteFile(file, []byte("outdated disks"), 0o600))
		for range 2 {
			must(t, h.keepVariables(d))
		}
		kept, err := filepath.Glob(file + ".*")
		if err != nil || len(kept) == 1 != c.kept || len(kept) > 1 {
			t.Fatalf("%+v: kept %q, %v", c.note, kept, err)
		}
		for _, path := range kept {
			if text, err := os.ReadFile(path); err != nil || string(text) != "outdated disks" {
				t.Errorf("%s has %q, %v", path, text, err)
			}
		}
	}
}
