package standby

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestWithLiveCPU checks that the XML for other hosts has the guest's actual CPU, and that the user's definition can
// be recovered from it. The guest may already have a mark, also from a version that did not keep the CPU there.
func TestWithLiveCPU(t *testing.T) {
	const (
		user  = `<cpu mode='host-model' check='partial'/>`
		shown = `<cpu mode="custom" match="exact" check="full"><model fallback="forbid">EPYC</model><feature policy="disable" name="svm"/></cpu>`
		tail  = `<devices><interface type='bridge'><source bridge='br0'/><target dev='uplink7'/></interface></devices></domain>`
	)
	head := func(metadata string) string { return "<domain type='kvm'><name>R&amp;D</name>" + metadata }
	const note = `<mine:note xmlns:mine="urn:mine">a &amp; b</mine:note>`

	for name, c := range map[string]struct{ text, live, want string }{
		"no mark":           {head("") + user + tail, head("") + shown + tail, "host-model"},
		"others' metadata":  {head("<metadata>"+note+"</metadata>") + user + tail, head("") + shown + tail, "host-model"},
		"a mark without it": {head(`<metadata><standby xmlns="urn:hamgr:standby:1" token="t" state="active"><original><interface index="0" dev="uplink7"/></original></standby></metadata>`) + user + tail, head("") + shown + tail, "host-model"},
		"a mark with it":    {head(`<metadata><standby xmlns="urn:hamgr:standby:1" token="t" state="active"><original><cpu mode="maximum"/><interface index="0" dev="uplink7"/></original></standby></metadata>`) + user + tail, head("") + shown + tail, "maximum"},
		"the same":          {head("") + shown + tail, head("") + shown + tail, "custom"},
		"none":              {head("") + tail, head("") + tail, ""},
	} {
		got, err := virt.PortableXML(c.text, c.live)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if strings.Contains(c.live, shown) != strings.Contains(got, shown) || strings.Contains(c.text, note) != strings.Contains(got, note) {
			t.Errorf("%s: got %s, want the live CPU and the other tool's metadata", name, got)
		}
		_, standby, err := render(standbyTree(t.Context(), Spec{XML: got}, "next"))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, xml := range []string{got, standby} {
			plain, err := virt.UserXML(xml)
			if err != nil {
				t.Errorf("%s: %v", name, err)
				continue
			}
			d, err := guestxml.Parse(plain)
			if strings.Contains(plain, virt.MarkNamespace) {
				t.Errorf("%s: got %s, want no mark", name, plain)
			}
			if err != nil || d.CPU == nil != (c.want == "") || d.CPU != nil && d.CPU.Mode != c.want || d.Devices.Interfaces[0].Target.Dev != "uplink7" {
				t.Errorf("%s: got the definition %s (%v), want the CPU mode %q and the tap uplink7",
					name, plain, err, c.want)
			}
		}
	}
}

// TestMoveXML checks that the destination of a live migration has the user's memory settings and waits for its state,
// and that UserXML removes hamgr's changes.
func TestMoveXML(t *testing.T) {
	text := "<domain type='kvm' id='7'><name>g1</name><memoryBacking><hugepages/><locked/></memoryBacking><devices>" + bootedDisk + "</devices></domain>"
	_, got, err := render(standbyTree(t.Context(), Spec{XML: text, Moves: true, Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}, "token"))
	must(t, err)
	for _, part := range []string{`file="/copies/vda.raw"`, "<hugepages/>", "<locked/>", `value="-incoming"`, `moves="true"`} {
		if !strings.Contains(got, part) {
			t.Errorf("want %s in:\n%s", part, got)
		}
	}
	if strings.Contains(got, "memfd") {
		t.Errorf("got a memfd, which only checkpoints need, want none:\n%s", got)
	}
	plain, err := virt.UserXML(got)
	if err != nil || !strings.Contains(plain, "<hugepages/>") || strings.Contains(plain, "incoming") || strings.Contains(plain, virt.MarkNamespace) {
		t.Errorf("got the error %v, want the user's huge pages without hamgr's changes in:\n%s", err, plain)
	}
}

// TestUnknownElementsArePreserved checks that elements which hamgr does not know survive a failover, a boot, a move, and a tuning
// with its undo. The replica has the same path as the guest's disk, so the XML must not change at all.
func TestUnknownElementsArePreserved(t *testing.T) {
	const disk = `<devices><disk type='file' device='disk'><driver name='qemu' type='raw' cache='none' discard='unmap'/><source file='/copies/vda.raw'/><target dev='vda' bus='virtio'/></disk>`
	byVirtInstall, err := os.ReadFile("../guestxml/testdata/virt-install.xml")
	must(t, err)
	text := strings.NewReplacer("<devices>", "<uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><memoryBacking><locked/></memoryBacking><cpu mode='host-model'><topology cores='2'/></cpu><clock offset='utc'/>"+disk, " id='1'", "").Replace(string(byVirtInstall))
	spec := Spec{Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}

	random := rand.New(rand.NewPCG(45, 12))
	for range 200 {
		before, err := guestxml.ReadTree(text)
		must(t, err)
		all := before.FindElements("//*")
		for range 5 {
			e := all[random.IntN(len(all))]
			if e.Tag == "source" && e.Parent().Tag == "disk" { // The details of an image are replaced with it.
				continue
			}
			e.CreateAttr("flux", fmt.Sprint(random.IntN(9)))
			e.CreateElement("quantum").CreateAttr("state", "on")
		}
		at := forOthersOf(t, before.String())
		for _, way := range []func() (string, error){
			func() (string, error) {
				_, out, err := render(standbyTree(t.Context(), withXML(spec, at), "token"))
				return out, err
			},
			func() (string, error) {
				_, out, err := render(bootTree(t.Context(), nil, withXML(spec, at)))
				return out, err
			},
			func() (string, error) {
				tuned, _, err := guestxml.TunedXML(at, func(string) bool { return true })
				must(t, err)
				back, _, left, err := guestxml.UntunedXML(tuned)
				if len(left) > 0 {
					t.Errorf("got the kept changes %q, want all to be undone", left)
				}
				return back, err
			},
		} {
			at, err = way()
			must(t, err)
			at = forOthersOf(t, at)
		}
		if at, err = virt.UserXML(at); err != nil || sorted(t, at) != sorted(t, before.String()) {
			t.Fatalf("got the error %v and\n%s\nwant\n%s", err, sorted(t, at), sorted(t, before.String()))
		}
	}
}

func withXML(spec Spec, text string) Spec {
	spec.XML = text
	return spec
}

// forOthersOf returns the portable XML of a guest that runs with the CPU model EPYC.
func forOthersOf(t *testing.T, text string) string {
	live, err := guestxml.ReadTree(text)
	must(t, err)
	live.SelectElement("cpu").CreateAttr("mode", "custom")
	out, err := virt.PortableXML(text, live.String())
	must(t, err)
	return out
}

// sorted returns a definition in a form that does not depend on the order of elements or on white space.
func sorted(t *testing.T, text string) string {
	d, err := guestxml.ReadTree(text)
	must(t, err)
	var list []string
	for _, e := range d.FindElements("//*") {
		e.SortAttrs()
		line := e.GetPath() + " " + strings.TrimSpace(e.Text())
		for _, a := range e.Attr {
			line += " " + a.FullKey() + "=" + a.Value
		}
		list = append(list, line)
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}

// TestUseReplicas checks that a standby uses the replica's files, and that the guest sees the same disks as before.
func TestUseReplicas(t *testing.T) {
	const xml = `<disk type='block' device='disk'>
			<driver name='qemu' type='qcow2' cache='writethrough' io='native' copy_on_read='on' discard='ignore' iothread='1' queues='4'><metadata_cache><max_size unit='bytes'>1000</max_size></metadata_cache></driver>
			<source dev='/dev/vg/g1' index='3' startupPolicy='optional'/>
			<backingStore type='file'><format type='raw'/><source file='/base.raw'/></backingStore>
			<target dev='vda' bus='virtio'/><serial>S1</serial><boot order='1'/></disk>
		<disk type='file' device='cdrom'><source file='/srv/debian.iso'/><target dev='sda' bus='sata'/><readonly/></disk>`
	tree := treeWith(t, xml)
	if err := useReplicas(t.Context(), tree, Spec{Disks: map[string]image.Image{"sda": {Path: "/disks/sda.raw", Format: "raw"}}}); err == nil || !strings.Contains(err.Error(), "disk vda of g1 has no replica") {
		t.Errorf("got %v, want an error about the missing replica of vda", err)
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
		t.Errorf("got %s, want %s", got, want)
	}
	if cd := d.Devices.Disks[1]; cd.Source.File.File != "/srv/debian.iso" {
		t.Errorf("got the CD-ROM %+v, want /srv/debian.iso", cd.Source)
	}
}

func TestOnlyARollbackRenewsTheGenerationID(t *testing.T) {
	const id = "3b1f6b7e-5f0a-4c39-9d2e-6a54c1f0cd01"
	for _, rollsBack := range []bool{false, true} {
		spec := Spec{XML: "<domain><name>dc1</name><genid>" + id + "</genid></domain>", RollsBack: rollsBack}
		_, booted, err := render(bootTree(t.Context(), nil, spec))
		must(t, err)
		_, resumed, err := render(standbyTree(t.Context(), spec, "token"))
		must(t, err)
		for _, got := range []string{booted, resumed} {
			if !strings.Contains(got, "<genid>") || strings.Contains(got, id) == rollsBack {
				t.Errorf("rollback %v: got %s, want a new generation ID only after a rollback", rollsBack, got)
			}
		}
	}
}

const withOutputFiles = `<domain><name>g1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><title>Shop</title><os/><devices>` +
	`<serial type="file"><source path="/srv/serial.log"/></serial>` +
	`<console type="file"><source path="/srv/serial.log"/></console>` +
	`<serial type="pty"><log file="/srv/pty.log" append="off"/></serial>` +
	`<channel type="file"><source path="/srv/channel.log" append="on"/></channel>` +
	`<audio id="1" type="file" path="/srv/sound.wav"/><audio id="2" type="spice"/></devices></domain>`

// copiesOf returns the definition of each kind of copy that hamgr starts of a guest.
func copiesOf(t *testing.T, xml string) map[string]guestxml.Tree {
	copies, ctx := map[string]guestxml.Tree{}, t.Context()
	add := func(kind string) func(any, string, error) {
		return func(_ any, text string, err error) {
			must(t, err)
			copies[kind], err = guestxml.ReadTree(text)
			must(t, err)
		}
	}
	add("standby")(render(standbyTree(ctx, Spec{XML: xml}, "token")))
	add("destination")(render(standbyTree(ctx, Spec{XML: xml, Moves: true}, "token")))
	add("trial")(render(standbyTree(ctx, Spec{XML: xml, trial: true}, "token")))
	add("trial boot")(bootTrial(ctx, nil, Spec{XML: xml}, "token"))
	add("trial of tuning")(tuneTrial(xml, "/empty.raw", "token"))
	add("trial of a rollback")(render(restoreTrialTree(xml, nil)))
	add("rehearsal")(render(rehearsalTree(ctx, nil, RehearsalSpec{Spec: Spec{XML: xml}}, "token")))
	return copies
}

func TestNoCopyEmptiesTheOwnersFiles(t *testing.T) {
	for kind, tree := range copiesOf(t, withOutputFiles) {
		for _, e := range tree.FindElements("devices//*") {
			path := e.SelectAttrValue("path", "") + e.SelectAttrValue("file", "")
			if path != "" && e.SelectAttrValue("append", "") != "on" {
				t.Errorf("a %s empties %s", kind, path)
			}
		}
	}
}

func TestOwnersSettingsReturnAfterTwoMoves(t *testing.T) {
	moved, err := standbyTree(t.Context(), Spec{XML: copiesOf(t, withOutputFiles)["standby"].String()}, "second")
	must(t, err)
	if moved.FindElement("devices/audio[@id='1'][@type='none']") == nil {
		t.Errorf("the standby records sound: %s", moved)
	}
	if got, err := virt.UserXML(moved.String()); err != nil || got != withOutputFiles {
		t.Errorf("got %s (%v), want %s", got, err, withOutputFiles)
	}
}

func TestEachCopySaysWhoseItIs(t *testing.T) {
	for kind, tree := range copiesOf(t, withOutputFiles) {
		want := "[hamgr test of g1, do not use]"
		if kind == "standby" || kind == "destination" {
			want = "[hamgr replica of g1, do not use] Shop"
		}
		if got := tree.SelectElement("title").NotNil().Text(); got != want {
			t.Errorf("a %s has the title %q, want %q", kind, got, want)
		}
		if !strings.Contains(tree.String(), `state="waiting"`) {
			t.Errorf("a hook cannot recognize a %s", kind)
		}
	}
}

func TestCopyThatNeverBecomesTheGuestHasItsOwnIdentity(t *testing.T) {
	const id, mac = "fa634761-98f6-40c2-bc7a-8ceeb54e746e", "52:54:00:78:00:11"
	xml := strings.Replace(withOutputFiles, "<devices>", `<sysinfo type="smbios"><system><entry name="uuid">`+id+
		`</entry></system></sysinfo><devices><interface type="bridge"><mac address="`+mac+`"/><source bridge="br0"/></interface>`, 1)
	for kind, tree := range copiesOf(t, xml) {
		d, err := tree.Domain()
		must(t, err)
		isTest := kind != "standby" && kind != "destination"
		mark := tree.Own(virt.TestMarkNamespace).NotNil().SelectAttrValue("state", "")
		if strings.HasPrefix(d.Name, "hamgr-") != isTest || (d.UUID != id) != isTest || (mark == "waiting") != isTest {
			t.Errorf("a %s has the name %s, the UUID %s and the test mark %q", kind, d.Name, d.UUID, mark)
		}
		if got := tree.Own(virt.TestMarkNamespace).NotNil().SelectAttrValue("guest", ""); isTest &&
			(got == "" || !strings.Contains(xml, "<name>"+got+"</name>")) {
			t.Errorf("the mark of a %s names the guest %q", kind, got)
		}
		if e := tree.FindElement("sysinfo/system/entry"); e != nil && e.Text() != d.UUID {
			t.Errorf("a %s has the UUID %s in SMBIOS, want %s", kind, e.Text(), d.UUID)
		}
		if kind == "trial" || kind == "trial boot" {
			nics := virt.NICsOf(d)
			if d.Name != "hamgr-test-"+id || len(nics) != 1 || len(nics[0].MAC) != len(mac) || nics[0].MAC[:3] != "02:" {
				t.Errorf("a %s has the name %s and the interfaces %+v", kind, d.Name, nics)
			}
		}
	}
}

func TestNoTrialBesideTheGuest(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	running, err := h.Inspect(t.Context(), "test")
	must(t, err)
	spec := Spec{XML: running.XML}
	for _, err := range []error{Try(t.Context(), h, spec, nil), TryBoot(t.Context(), h, spec)} {
		if !errors.Is(err, virt.ErrBusy) {
			t.Errorf("got %v, want %v", err, virt.ErrBusy)
		}
	}
}

func TestTrialThatLacksWhatAHookMayProvideIsInconclusive(t *testing.T) {
	previous := hooks.Dir
	hooks.Dir = t.TempDir()
	t.Cleanup(func() { hooks.Dir = previous })
	h := testHost(t)
	for _, hasHook := range []bool{false, true} {
		if hasHook {
			must(t, os.WriteFile(filepath.Join(hooks.Dir, "qemu"), nil, 0o755))
		}
		for reason, isMissing := range map[string]bool{
			"Cannot get interface MTU on 'br7': No such device":                    true,
			"Cannot access storage file '/mnt/a.iso': No such file or directory":   true,
			"Network not found: no network with matching name 'lan7'":              true,
			"Requested operation is not valid: network 'lan7' is not active":       true,
			"Failed to connect to '/run/a.sock': Connection refused":               true,
			"Hook script execution failed: cat: /etc/a: No such file or directory": false,
			"'qxl' is not a valid device model name":                               false,
			"Could not open '/mnt/a.iso': Permission denied":                       false,
		} {
			err := unlessInconclusive(h, "web1", explainStartError(libvirt.Error{Message: reason}))
			if (err == nil) != (hasHook && isMissing) || err != nil && !strings.Contains(err.Error(), reason) {
				t.Errorf("%s, with a hook: %t: got %v", reason, hasHook, err)
			}
		}
	}

	// libvirt's test driver cannot start a paused domain. Let that stand for a missing bridge.
	reasons := missingResource
	missingResource = regexp.MustCompile("unsupported flags")
	t.Cleanup(func() { missingResource = reasons })
	spec := Spec{XML: `<domain type="test"><name>web1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>
<memory>65536</memory><os><type>hvm</type></os><devices/></domain>`}
	must(t, errors.Join(Try(t.Context(), h, spec, nil), TryBoot(t.Context(), h, spec)))
}
