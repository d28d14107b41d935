package guestxml

import (
	_ "embed"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

// ofSystem returns byVirtInstall with the header that virt-install writes for an operating system.
func ofSystem(id string) string {
	head := `<metadata><libosinfo:libosinfo xmlns:libosinfo="http://libosinfo.org/xmlns/libvirt/domain/1.0"><libosinfo:os id="` + id + `"/></libosinfo:libosinfo></metadata>
    <os><type arch='x86_64' machine='pc-q35-10.0'>hvm</type><boot dev='hd'/></os>`
	return strings.NewReplacer("</name>", "</name>"+head, " id='1'", "").Replace(byVirtInstall)
}

const debian = "http://debian.org/debian/13"

func whats(list []apiv1.Change) (out []string) {
	for _, c := range list {
		out = append(out, c.What)
	}
	return out
}

func all(string) bool { return true }

// TestTune checks that tuning changes only what a guest does not use, is idempotent, and can be undone exactly.
func TestTune(t *testing.T) {
	const (
		ports, video, balloon, rng = "serial controller: 3 ports instead of 31", "video: VGA instead of virtio", "no memory balloon", "no random number device"
		legacy                     = "queues: virtio 0.9 instead of 1.0"
		unhurried                  = "queues: no ioeventfd for the serial controller"
	)
	change := func(text string, pairs ...string) string { return strings.NewReplacer(pairs...).Replace(text) }
	ofDebian := ofSystem(debian)

	for _, c := range []struct {
		what, xml string
		want      []string
	}{
		{"with the defaults", byVirtInstall, []string{ports, video, balloon, rng}},
		{"Debian", ofDebian, []string{ports, video, balloon, rng, legacy, unhurried}},
		{"Debian with KVM", change(ofDebian, "'qemu'", "'kvm'"),
			[]string{ports, video, balloon, rng, legacy, unhurried}},
		{"another system with KVM", change(byVirtInstall, "'qemu'", "'kvm'"),
			[]string{ports, video, balloon, rng, unhurried}},
		{"4 processors",
			change(byVirtInstall, "'qemu'", "'kvm'",
				"<devices>", "<vcpu>4</vcpu><devices><disk type='file'><driver name='qemu' type='raw'/><source file='/x'/><target dev='vda' bus='virtio'/></disk>"),
			[]string{ports, video, balloon, rng, unhurried, "queues: one for each disk"}},
		{"Windows", ofSystem("http://microsoft.com/win/11"), []string{ports, balloon, rng}},
		{"Windows, by its features",
			change(byVirtInstall, "<devices>", "<features><hyperv><relaxed state='on'/></hyperv></features><devices>"),
			[]string{ports, balloon, rng}},
		{"UEFI", change(ofDebian, "<os>", "<os firmware='efi'>"),
			[]string{ports, video, balloon, rng, legacy, unhurried}},
		{"a UEFI of its own", change(ofDebian, "<boot dev", "<loader type='pflash'>/x</loader><boot dev"),
			[]string{ports, video, balloon, rng, legacy, unhurried}},
		{"an IOMMU", change(ofDebian, "<sound", "<iommu model='intel'/><sound"), []string{ports, video, balloon, rng}},
		{"SEV", change(ofDebian, "<devices>",
			"<launchSecurity type='sev'><policy>1</policy></launchSecurity><devices>"),
			[]string{ports, video, balloon, rng}},
		{"several queues", change(ofDebian, "<model type='virtio'/>", "<model type='virtio'/><driver queues='4'/>"),
			[]string{ports, video, balloon, rng, legacy, unhurried}},
		{"arguments of somebody's",
			change(ofDebian,
				"</devices>", "</devices><qemu:commandline xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'><qemu:arg value='-s'/></qemu:commandline>"), []string{ports, video, balloon, rng}},
		{"all ports used", change(byVirtInstall, "port='2'/>\n    </channel>", "port='30'/></channel>"),
			[]string{video, balloon, rng}},
		{"two screens", change(byVirtInstall, "<watchdog", "<video><model type='virtio'/></video><watchdog"),
			[]string{ports, balloon, rng}},
		{"two heads", change(byVirtInstall, "heads='1'", "heads='2'"), []string{ports, balloon, rng}},
		{"3D", change(byVirtInstall, "primary='yes'/>", "primary='yes'><acceleration accel3d='yes'/></model>"),
			[]string{ports, balloon, rng}},
		{"less memory than it may have",
			change(byVirtInstall, "<devices>", "<memory>2048</memory><currentMemory>1024</currentMemory><devices>"),
			[]string{ports, video, rng}},
		{"a balloon with statistics",
			change(byVirtInstall, "<memballoon model='virtio'>", "<memballoon model='virtio'><stats period='5'/>"),
			[]string{ports, video, rng}},
		{"a balloon that deflates",
			change(byVirtInstall, "<memballoon model='virtio'", "<memballoon model='virtio' autodeflate='on'"),
			[]string{ports, video, rng}},
		{"random numbers from a device", change(byVirtInstall, "/dev/urandom", "/dev/hwrng"),
			[]string{ports, video, balloon}},
		{"a CPU without RDRAND", change(byVirtInstall, "Skylake-Server", "qemu64"), []string{ports, video, balloon}},
		{"the default CPU", change(byVirtInstall, "<model>Skylake-Server</model>", ""), []string{ports, video, balloon}},
		{"RDRAND is disabled", change(byVirtInstall, "</cpu>", "<feature policy='disable' name='rdrand'/></cpu>"),
			[]string{ports, video, balloon}},
		{"RDRAND is added",
			change(byVirtInstall, "Skylake-Server", "qemu64", "</cpu>", "<feature policy='require' name='rdrand'/></cpu>"),
			[]string{ports, video, balloon, rng}},
		{"no devices", "<domain type='kvm'><name>none</name></domain>", nil},
	} {
		tuned, changes, err := TunedXML(c.xml, all)
		if err != nil || !slices.Equal(whats(changes), c.want) {
			t.Errorf("%s: got the changes %q (%v), want %q", c.what, whats(changes), err, c.want)
			continue
		}
		if again, changes, err := TunedXML(tuned, all); err != nil || len(changes) > 0 || again != tuned {
			t.Errorf("%s: got the changes %q (%v) from a second tuning, want none", c.what, whats(changes), err)
		}
		back, undone, left, err := UntunedXML(tuned)
		if err != nil || len(undone) != len(c.want) || len(left) > 0 || canonical(t, back) != canonical(t, c.xml) {
			t.Errorf("%s: the undo reverted %q and kept %q (%v), want the original definition instead of %s",
				c.what, whats(undone), left, err, back)
		}
	}
}

func canonical(t *testing.T, text string) string {
	d, err := Parse(text)
	must(t, err)
	text, err = d.Marshal()
	must(t, err)
	return text
}

// TestUndoKeepsLaterEdits checks that an undo keeps later edits, and that a restored device does not take another
// device's address.
func TestUndoKeepsLaterEdits(t *testing.T) {
	tuned, _, err := TunedXML(ofSystem(debian), all)
	must(t, err)
	// the balloon's former address
	const taken = `<address type="pci" domain="0x0000" bus="0x05" slot="0x00" function="0x0"/>`
	edited := strings.NewReplacer(`<model type="vga" heads="1" vram="16384"`,
		`<model type="vga" heads="1" vram="65536"`,
		"</devices>", `<rng model="virtio"><backend model="egd" type="udp"></backend></rng><watchdog model="i6300esb">`+taken+`</watchdog></devices>`).Replace(tuned)
	back, _, left, err := UntunedXML(edited)
	if err != nil || !slices.Equal(left, []string{"no random number device", "video: VGA instead of virtio"}) {
		t.Errorf("got the kept changes %q (%v), want those of the two edited devices", left, err)
	}
	for text, times := range map[string]int{
		`vram="65536"`: 1, "<rng ": 1, taken: 1, `<memballoon model="virtio"/>`: 1, "ports=": 0, "-global": 0,
		tunedSpace: 0, "libosinfo:os": 1,
	} {
		if n := strings.Count(back, text); n != times {
			t.Errorf("got %s %d times, want %d, in %s", text, n, times, back)
		}
	}
	if again, changes, left, err := UntunedXML(back); err != nil || again != back || len(changes)+len(left) > 0 {
		t.Errorf("a second undo reverted %q and kept %q (%v), want no change", changes, left, err)
	}
}

// byVirtInstall has the devices of a running guest that virt-install 5 has created with its defaults. The disk, and
// the USB and PCI controllers, are left out.
//
//go:embed testdata/virt-install.xml
var byVirtInstall string

// TestUndoOfAnEarlierRelease checks that the changes which an earlier release has recorded can be undone, in the form
// in which libvirt has stored them.
func TestUndoOfAnEarlierRelease(t *testing.T) {
	const old = `<domain type='kvm'><name>g1</name><metadata>
    <tuned xmlns="urn:hamgr:tuned:1">
      <change><what>video: VGA instead of virtio</what><was>&lt;video&gt;&lt;model type="virtio" heads="1" primary="yes"&gt;&lt;/model&gt;&lt;/video&gt;</was><is>&lt;video&gt;&lt;model type="vga" heads="1" vram="16384" primary="yes"&gt;&lt;/model&gt;&lt;/video&gt;</is></change>
      <change><what>no random number device</what><was>&lt;rng model="virtio"&gt;&lt;backend model="random"&gt;/dev/urandom&lt;/backend&gt;&lt;/rng&gt;</was><is></is></change>
      <change><what>queues: no ioeventfd where speed does not matter</what><was></was><is>&lt;commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0"&gt;&lt;arg value="-global"&gt;&lt;/arg&gt;&lt;arg value="virtio-serial-pci.ioeventfd=off"&gt;&lt;/arg&gt;&lt;/commandline&gt;</is></change>
    </tuned>
  </metadata>
  <devices>
    <video>
      <model type='vga' vram='16384' heads='1' primary='yes' device='VGA'/>
    </video>
  </devices>
  <qemu:commandline xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
    <qemu:arg value='-global'/>
    <qemu:arg value='virtio-serial-pci.ioeventfd=off'/>
  </qemu:commandline>
</domain>`
	back, changes, left, err := UntunedXML(old)
	if err != nil || len(changes) != 3 || len(left) > 0 {
		t.Fatalf("the undo reverted %q and kept %q (%v), want three reverted changes", whats(changes), left, err)
	}
	for part, there := range map[string]bool{
		`<model type="virtio"`: true, "/dev/urandom": true, "commandline": false, "metadata": false,
	} {
		if strings.Contains(back, part) != there {
			t.Errorf("%s: got present = %v, want %v, in %s", part, !there, there, back)
		}
	}
}

// TestTuneLeavesUnknown checks that tuning keeps the elements and attributes of a newer libvirt, except those of a
// device that it replaces.
func TestTuneLeavesUnknown(t *testing.T) {
	const newer = "<quantum state='on'><qubits>8</qubits></quantum>"
	text := strings.NewReplacer("<devices>", newer+"<devices>", "</devices>", "<flux model='virtio'/></devices>",
		"type='virtio' heads='1'", "type='virtio' heads='1' device='virtio-vga'",
		"<controller type='virtio-serial' index='0'",
		"<controller type='virtio-serial' index='0' speed='9'").Replace(byVirtInstall)
	tuned, changes, err := TunedXML(text, all)
	if err != nil || len(changes) != 4 {
		t.Fatalf("got the changes %q (%v), want four", whats(changes), err)
	}
	now, err := ReadTree(tuned)
	must(t, err)
	for path, want := range map[string]string{
		"quantum/qubits": "<qubits>8</qubits>", "devices/flux": `<flux model="virtio"/>`,
	} {
		if got := Text(now.FindElement(path)); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	c := now.Devices("controller")[1]
	if c.SelectAttrValue("speed", "") != "9" || c.SelectAttrValue("ports", "") != "3" {
		t.Errorf("got the controller %s, want speed=9 and ports=3", Text(c))
	}
	if v := now.Devices("video")[0]; v.SelectElement("model").SelectAttr("device") != nil {
		t.Errorf("got the new card %s, want no device attribute", Text(v))
	}
	back, _, left, err := UntunedXML(tuned)
	if err != nil || len(left) > 0 || !strings.Contains(back, `device="virtio-vga"`) ||
		strings.Contains(back, "ports=") {
		t.Errorf("the undo kept %q (%v), want the original card and controller in %s", left, err, back)
	}
}

// TestTuneOmitsRejectedChanges checks that a change which QEMU rejects can be left out without the others.
func TestTuneOmitsRejectedChanges(t *testing.T) {
	text := strings.NewReplacer("'qemu'", "'kvm'",
		"<memballoon model='virtio'>", "<memballoon model='virtio'><stats period='5'/>").Replace(byVirtInstall)
	const refused = "queues: no ioeventfd for the memory balloon"
	_, changes, err := TunedXML(text, all)
	if err != nil || !slices.Contains(whats(changes), refused) {
		t.Errorf("got the changes %q (%v), want them to include %q", whats(changes), err, refused)
	}
	tuned, changes, err := TunedXML(text, func(what string) bool { return what != refused })
	if err != nil || len(changes) == 0 || slices.Contains(whats(changes), refused) ||
		strings.Contains(tuned, "virtio-balloon-pci") || !strings.Contains(tuned, "virtio-serial-pci") {
		t.Errorf("got the changes %q (%v), want all except the rejected one, in %s", whats(changes), err, tuned)
	}
}
