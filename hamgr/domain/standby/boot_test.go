package standby

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// TestUseReplicas: the standby has the replica's files, and the guest sees the disks that it had.
func TestUseReplicas(t *testing.T) {
	const xml = `<disk type='block' device='disk'>
			<driver name='qemu' type='qcow2' cache='writethrough' io='native' copy_on_read='on' discard='ignore' iothread='1' queues='4'><metadata_cache><max_size unit='bytes'>1000</max_size></metadata_cache></driver>
			<source dev='/dev/vg/g1' index='3' startupPolicy='optional'/>
			<backingStore type='file'><format type='raw'/><source file='/base.raw'/></backingStore>
			<target dev='vda' bus='virtio'/><serial>S1</serial><boot order='1'/></disk>
		<disk type='file' device='cdrom'><source file='/srv/debian.iso'/><target dev='sda' bus='sata'/><readonly/></disk>`
	tree := treeWith(t, xml)
	if err := useReplicas(t.Context(), tree, Spec{Disks: map[string]image.Image{"sda": {Path: "/disks/sda.raw", Format: "raw"}}}); err == nil || !strings.Contains(err.Error(), "disk vda of g1 has no replica") {
		t.Errorf("without a replica: %v", err)
	}
	must(t, useReplicas(t.Context(), tree, Spec{Disks: map[string]image.Image{"vda": {Path: "/disks/vda.raw", Format: "raw"}}}))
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

// TestBootXML: the guest is what its user has defined, but for its disks.
func TestBootXML(t *testing.T) {
	text := "<domain type='kvm' id='7'><name>g1</name><cpu><numa><cell id='0' cpus='0' memory='65536'/></numa></cpu><devices>" + bootedDisk + "</devices></domain>"
	_, got, err := render(bootTree(t.Context(), nil, Spec{XML: text, Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}))
	must(t, err)
	for _, part := range []string{`file="/copies/vda.raw"`, `type="raw"`, `cache="none"`, "<numa>"} {
		if !strings.Contains(got, part) {
			t.Errorf("it lacks %s:\n%s", part, got)
		}
	}
	if strings.Contains(got, "/x/vda.qcow2") || strings.Contains(got, `id="7"`) {
		t.Errorf("it is the running guest's:\n%s", got)
	}
	if _, _, err := render(bootTree(t.Context(), nil, Spec{XML: text})); err == nil {
		t.Error("a guest without a copy of its disk is booted")
	}
}

// TestTrialOverFile: QEMU opens what an overlay lies over as a file if it is one, also in a trial.
func TestTrialOverFile(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "vda.raw")
	must(t, os.WriteFile(shared, make([]byte, 512), 0o600))
	d, _, err := bootTrial(t.Context(), nil, Spec{
		XML:   "<domain type='kvm'><name>g1</name><devices>" + bootedDisk + "</devices></domain>",
		Disks: map[string]image.Image{"vda": {Path: "/copies/vda.qcow2", Format: "qcow2"}}, Under: map[string]image.Image{"vda": {Path: shared, Format: "raw"}},
	}, "token")
	must(t, err)
	if s := d.Devices.Disks[0].BackingStore.Source; s.File == nil || s.File.File != shared {
		t.Errorf("%+v", s)
	}
}

// TestPlainReason: of what libvirt passes on from QEMU, the reason is left.
func TestPlainReason(t *testing.T) {
	const message = `internal error: QEMU unexpectedly closed the monitor (vm='g1'): 2026-12-20T21:29:00.602871Z qemu-system-x86_64: -mon mode=control: warning: '-mon' is deprecated
2026-12-20T21:29:00.602871Z qemu-system-x86_64: -spice port=5900: There is no option group 'spice'
2026-12-20T21:29:00.602872Z qemu-system-x86_64: -spice port=5900: Perhaps you want to install qemu-system-modules-spice package?`
	if got := extractReason(message); got != "-spice port=5900: There is no option group 'spice'; -spice port=5900: Perhaps you want to install qemu-system-modules-spice package?" {
		t.Error(got)
	}
	killed := libvirt.Error{Message: "internal error: process exited while connecting to monitor: "}
	if got := explainStartError(killed); !strings.Contains(got.Error(), "without an error message; see its log") {
		t.Error(got)
	}
}

// TestTrialKeepsLogs: QEMU would empty the file that a guest's console was written to when it ran here.
func TestTrialKeepsLogs(t *testing.T) {
	spec := Spec{XML: "<domain><name>g1</name><devices><serial type='file'><source path='/srv/g1.log'/></serial></devices></domain>", trial: true}
	if _, text, err := render(standbyTree(t.Context(), spec, "token")); err != nil || !strings.Contains(text, `append="on"`) {
		t.Errorf("%s, %v", text, err)
	}
}
